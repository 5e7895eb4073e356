//! Finds the endpoint and the credentials of an S3 bucket where AWS's own tools do.
//!
//! Without credentials, `object_store` would ask the machine's metadata service for some. That needs the operator's consent here.

use crate::error::{ArchiveError, Cause};
use conclave_config::archive::read_credentials;
use conclave_system::places::HOME_VARIABLE;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key};
use object_store::prefix::PrefixStore;
use object_store::{ClientConfigKey, ClientOptions, ObjectStore, RetryConfig};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// With this variable set to `true`, the role of the machine or container gives the credentials.
const MACHINE_ROLE: &str = "CONCLAVE_ARCHIVE_MACHINE_ROLE";

type Variables = BTreeMap<String, String>;

/// A read fails if the store is silent for so long. A write has no such limit, since the store is silent until it has all bytes.
const SILENCE_MAX: Duration = Duration::from_secs(30);

/// A client for reads, and one for writes.
type Clients = [Arc<dyn ObjectStore>; 2];

/// Also returns words for the endpoint and the origin of the keys.
pub(super) fn open(
    name: &str,
    prefix: &str,
    variables: &Variables,
    own_file: Option<&Path>,
) -> Result<(Clients, Option<String>), ArchiveError> {
    let file = file_of(variables, own_file);
    let origin = match file.as_ref().filter(|_| variable(variables, "AWS_ACCESS_KEY_ID").is_none())
    {
        Some(file) => format!("with the credentials of {}", file.display()),
        None => "with the credentials of the environment".to_owned(),
    };
    let refused = |why| {
        Cause::Settings
            .because(why)
            .with_settings(file.as_ref().map(|it| format!("{} was read", it.display())))
    };
    let builder = configure(variables, file.as_deref()).map_err(refused)?.with_bucket_name(name);
    let settings = format!("at {}, {origin}", endpoint(&builder).as_deref().unwrap_or("AWS"));
    // It fails only if a provider is installed already.
    let _ = rustls::crypto::ring::default_provider().install_default();
    // The library's message could quote a value.
    let invalid = |_| {
        Cause::Settings.because(
            "a variable AWS_… has an invalid value, or this machine has no trusted certificates",
        )
    };
    let silence = format!("{}s", SILENCE_MAX.as_secs());
    let reads = builder.clone().with_config(Key::Client(ClientConfigKey::ReadTimeout), silence);
    let build = |builder: AmazonS3Builder| {
        Ok::<_, ArchiveError>(Arc::new(PrefixStore::new(builder.build().map_err(invalid)?, prefix)))
    };
    Ok(([build(reads)?, build(builder)?], Some(settings)))
}

fn variable<'a>(variables: &'a Variables, name: &str) -> Option<&'a str> {
    variables.get(name).map(|it| it.trim()).filter(|it| !it.is_empty())
}

/// The first of these files: the one that a variable names, the replica's, and the user's.
fn file_of(variables: &Variables, own_file: Option<&Path>) -> Option<PathBuf> {
    let users = variable(variables, HOME_VARIABLE).map(|it| Path::new(it).join(".aws/credentials"));
    let named = variable(variables, "AWS_SHARED_CREDENTIALS_FILE").map(PathBuf::from);
    named.or_else(|| own_file.map(Path::to_owned).into_iter().chain(users).find(|it| it.exists()))
}

fn configure(variables: &Variables, file: Option<&Path>) -> Result<AmazonS3Builder, String> {
    let variable = |name: &str| variable(variables, name);
    let text = file.map(read_credentials).transpose().map_err(|error| error.to_string())?;
    let mut settings =
        profile(&text.unwrap_or_default(), variable("AWS_PROFILE").unwrap_or("default"));
    // Half of the file's credentials would not fit those of the environment.
    if variable("AWS_ACCESS_KEY_ID").is_some() {
        settings.retain(|(key, _)| {
            !matches!(key, Key::AccessKeyId | Key::SecretAccessKey | Key::Token)
        });
    }
    let own = variables.keys().filter(|it| it.starts_with("AWS_"));
    settings.extend(own.filter_map(|name| {
        Some((name.to_ascii_lowercase().parse().ok()?, variable(name)?.to_owned()))
    }));
    if let Some((key, _)) =
        settings.iter().find(|(_, value)| !value.bytes().all(|it| it.is_ascii_graphic()))
    {
        return Err(format!("{} has a space or a character that is not ASCII", key.as_ref()));
    }
    let options =
        ClientOptions::new().with_timeout_disabled().with_connect_timeout(Duration::from_secs(10));
    let retry = RetryConfig {
        max_retries: 3,
        retry_timeout: Duration::from_secs(30),
        ..RetryConfig::default()
    };
    let builder = AmazonS3Builder::new().with_client_options(options).with_retry(retry);
    let builder =
        settings.into_iter().fold(builder, |builder, (key, value)| builder.with_config(key, value));
    with_credentials(with_endpoint(builder)?, variable(MACHINE_ROLE) == Some("true"))
}

fn endpoint(builder: &AmazonS3Builder) -> Option<String> {
    builder.get_config_value(&Key::S3Endpoint).or_else(|| builder.get_config_value(&Key::Endpoint))
}

fn with_endpoint(builder: AmazonS3Builder) -> Result<AmazonS3Builder, String> {
    if builder
        .get_config_value(&Key::Region)
        .is_some_and(|it| !it.bytes().all(|it| it.is_ascii_alphanumeric() || b"-_".contains(&it)))
    {
        return Err(
            "region or AWS_REGION is not the name of a region, such as eu-central-1".to_owned()
        );
    }
    let Some(endpoint) = endpoint(&builder) else { return Ok(builder) };
    let is_plain = endpoint.starts_with("http://");
    let is_url = endpoint.parse::<http::Uri>().is_ok() && reqwest::Url::parse(&endpoint).is_ok();
    if !is_url
        || !(is_plain || endpoint.starts_with("https://"))
        || endpoint.contains(['@', '?', '#'])
    {
        return Err(
            "endpoint_url or AWS_ENDPOINT_URL is not a URL like https://s3.example.org:9000, without a user"
                .to_owned(),
        );
    }
    // A machine without any trusted certificate can still reach such a store.
    let needs_no_tls = is_plain && builder.get_config_value(&Key::AccessKeyId).is_some();
    let certificates = Key::Client(ClientConfigKey::NoSystemCertificates);
    Ok(builder.with_allow_http(is_plain).with_config(certificates, needs_no_tls.to_string()))
}

fn with_credentials(
    builder: AmazonS3Builder,
    uses_machine_role: bool,
) -> Result<AmazonS3Builder, String> {
    let has = |key| builder.get_config_value(&key).is_some();
    match (has(Key::AccessKeyId), has(Key::SecretAccessKey)) {
        (true, true) => Ok(builder),
        (true, false) | (false, true) => {
            Err("the credentials need both aws_access_key_id and aws_secret_access_key".to_owned())
        }
        _ if uses_machine_role || (has(Key::WebIdentityTokenFile) && has(Key::RoleArn)) => {
            Ok(builder)
        }
        // These keys sign nothing, and keep the library from looking for others.
        _ if builder.get_config_value(&Key::SkipSignature).as_deref() == Some("true") => {
            Ok(builder.with_access_key_id("none").with_secret_access_key("none"))
        }
        _ => Err(format!(
            "there are no credentials; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, name a file in AWS_SHARED_CREDENTIALS_FILE, \
             or set {MACHINE_ROLE}=true"
        )),
    }
}

/// Lines above the first section count for every profile, so a file of variables works too.
fn profile(text: &str, name: &str) -> Vec<(Key, String)> {
    let (mut settings, mut is_meant) = (Vec::new(), true);
    for line in text.lines().map(str::trim) {
        if let Some((section, _)) = line.strip_prefix('[').and_then(|it| it.split_once(']')) {
            is_meant = section.trim() == name;
        } else if let Some((key, value)) = line.split_once('=').filter(|_| is_meant) {
            let key = key.trim_start_matches("export ").trim().to_ascii_lowercase().parse().ok();
            let value = Some(value.trim().trim_matches(['"', '\''])).filter(|it| !it.is_empty());
            settings.extend(key.zip(value.map(str::to_owned)));
        }
    }
    settings
}

#[cfg(test)]
mod tests {
    use super::*;

    fn configured(variables: &[(&str, &str)]) -> Result<AmazonS3Builder, String> {
        configure(
            &variables.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect(),
            None,
        )
    }

    #[test]
    fn no_metadata_service_is_asked_without_consent() {
        for variables in [
            &[][..],
            &[("AWS_ACCESS_KEY_ID", ""), ("AWS_SECRET_ACCESS_KEY", "")],
            &[("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "/v2")],
            &[("AWS_ROLE_ARN", "arn")],
            &[(MACHINE_ROLE, "false")],
        ] {
            assert!(configured(variables).unwrap_err().starts_with("there are no credentials"));
        }
        assert!(configured(&[(MACHINE_ROLE, "true")]).is_ok());
    }

    #[test]
    fn a_malformed_setting_is_named_and_not_quoted() {
        let keys = [("AWS_ACCESS_KEY_ID", "id\n"), ("AWS_SECRET_ACCESS_KEY", "key")];
        assert!(configured(&keys).is_ok());
        for wrong in [
            ("AWS_SESSION_TOKEN", "hush\nhush"),
            ("AWS_ENDPOINT_URL", "https://id:hush@s3"),
            ("AWS_ENDPOINT_URL", "hush:9000"),
            ("AWS_REGION", "hush/"),
        ] {
            assert!(!configured(&[keys[0], keys[1], wrong]).unwrap_err().contains("hush"));
        }
    }

    #[test]
    fn a_file_has_profiles_or_variables() {
        let text = "export AWS_REGION=\"eu\"\r\n[other]\naws_access_key_id = b\n[default]\n# aws_token = c\naws_access_key_id = a=\n";
        assert_eq!(
            profile(text, "default"),
            [(Key::Region, "eu".to_owned()), (Key::AccessKeyId, "a=".to_owned())]
        );
    }
}
