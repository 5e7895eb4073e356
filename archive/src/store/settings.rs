//! Finds the endpoint and the credentials of a bucket where AWS's own tools do, and sends nothing.
//!
//! `object_store` has a default for all that it is not told: it sends requests to AWS, and asks the machine's metadata service for
//! credentials. So a misspelt setting is an error here, and the metadata service needs the operator's consent.

#[cfg(test)]
mod tests;

use super::profile::{Profile, ProfileLine};
use conclave_config::archive::{CREDENTIALS_FILE_NAME, read_credentials};
use conclave_system::places::HOME_VARIABLE;
use object_store::ClientConfigKey;
use object_store::aws::AmazonS3ConfigKey as Key;
use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};

/// With this variable set to `true`, the role of the machine or container gives the credentials.
const MACHINE_ROLE: &str = "CONCLAVE_ARCHIVE_MACHINE_ROLE";

const CREDENTIALS: [Key; 3] = [Key::AccessKeyId, Key::SecretAccessKey, Key::Token];

/// Names without `aws_`, each with its setting. A name that is nearly one of them is a mistake, wherever it stands.
const USUAL_NAMES: [(&str, Name); 10] = [
    ("endpoint_url", Name::Library(Key::Endpoint)),
    ("endpoint", Name::Library(Key::Endpoint)),
    ("s3_endpoint_url", Name::Library(Key::Endpoint)),
    ("s3_endpoint", Name::Library(Key::Endpoint)),
    ("region", Name::Library(Key::Region)),
    ("default_region", Name::Library(Key::Region)),
    ("access_key_id", Name::Library(Key::AccessKeyId)),
    ("secret_access_key", Name::Library(Key::SecretAccessKey)),
    ("session_token", Name::Library(Key::Token)),
    ("ca_bundle", Name::Certificates),
];

pub(super) type Variables = BTreeMap<String, String>;

/// All that is needed to reach a bucket.
#[derive(Default)]
pub(super) struct Settings(HashMap<Name, Setting>);

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Name {
    Library(Key),
    /// The file of trusted certificates.
    Certificates,
}

struct Setting {
    value: String,
    /// A file, or "the environment".
    source: String,
}

/// A line or a variable that is nearly a setting.
struct Misspelling {
    meant: Name,
    message: String,
}

impl Settings {
    /// The error quotes no value.
    pub(super) fn resolve(variables: &Variables, own_file: Option<&Path>) -> Result<Self, String> {
        let variable = |name: &str| variable(variables, name);
        let users = |name| variable(HOME_VARIABLE).map(|it| Path::new(it).join(".aws").join(name));
        let own = own_file.map(Path::to_owned).filter(|it| it.exists());
        let file = |named, own: Option<PathBuf>, name| {
            variable(named).map(PathBuf::from).or(own).or(users(name).filter(|it| it.exists()))
        };
        let profile = variable("AWS_PROFILE");
        let (mut misspellings, mut has_section) = (Vec::new(), false);
        let mut read = |file: Option<PathBuf>| {
            let Some(file) = file else { return Ok(Self::default()) };
            let text = read_credentials(&file).map_err(|error| error.to_string())?;
            let profile = Profile::read(&text, profile.unwrap_or("default"));
            has_section |= profile.has_section;
            Self::of_file(&file, profile.lines, &mut misspellings)
        };
        let credentials = read(file("AWS_SHARED_CREDENTIALS_FILE", own, "credentials"))?;
        let mut config = read(file("AWS_CONFIG_FILE", None, "config"))?;
        // A role in that file is to be assumed with other keys, which only AWS's tools can do.
        config.0.remove(&Name::Library(Key::RoleArn));
        if variable("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS") == Some("true") {
            config
                .0
                .retain(|name, _| !matches!(name, Name::Library(Key::Endpoint | Key::S3Endpoint)));
        }
        let settings = Self::of_variables(variables, &mut misspellings).or(credentials);
        let mut settings = settings.normalized().or(config.normalized());

        if let Some(found) = misspellings.into_iter().find(|it| !settings.0.contains_key(&it.meant))
        {
            return Err(found.message);
        }
        settings.check_values()?;
        if profile.is_some_and(|it| it != "default")
            && !has_section
            && settings.endpoint().is_none()
        {
            return Err(
                "AWS_PROFILE names a profile that no file has; correct or unset it".to_owned()
            );
        }
        settings.require_credentials(variable(MACHINE_ROLE) == Some("true"))?;
        Ok(settings)
    }

    pub(super) fn get(&self, key: Key) -> Option<&str> {
        self.0.get(&Name::Library(key)).map(|it| it.value.as_str())
    }

    /// `None` for AWS.
    pub(super) fn endpoint(&self) -> Option<&str> {
        self.get(Key::Endpoint)
    }

    /// The file of trusted certificates; `None` for those of the system.
    pub(super) fn certificates(&self) -> Option<&Path> {
        self.0.get(&Name::Certificates).map(|it| Path::new(&it.value))
    }

    /// Those that `object_store` takes, each with its value and its source.
    pub(super) fn of_library(&self) -> impl Iterator<Item = (Key, &str, &str)> {
        self.0.iter().filter_map(|(name, it)| match name {
            Name::Library(key) => Some((*key, it.value.as_str(), it.source.as_str())),
            Name::Certificates => None,
        })
    }

    /// The endpoint and the source of the keys, in words.
    pub(super) fn describe(&self) -> String {
        let source = |key| self.0.get(&Name::Library(key)).map(|it| it.source.as_str());
        let keys = source(Key::AccessKeyId).unwrap_or("the environment");
        let named =
            source(Key::Endpoint).filter(|it| *it != keys).map(|it| format!(" as {it} says"));
        let endpoint = self.endpoint().unwrap_or("AWS, since no endpoint_url is set");
        format!("at {endpoint}{}, with the credentials of {keys}", named.unwrap_or_default())
    }

    fn of_variables(variables: &Variables, misspellings: &mut Vec<Misspelling>) -> Self {
        let mut settings = Self::default();
        // Of two names for one setting the later one counts, and AWS_CA_BUNDLE is the more specific.
        let names = variables.keys().map(String::as_str).filter(|it| it.starts_with("AWS_"));
        for written in std::iter::once("SSL_CERT_FILE").chain(names) {
            let Some(value) = variable(variables, written) else { continue };
            let lower = written.to_ascii_lowercase();
            if let Some(name) = Name::parse(&lower) {
                settings.set(name, value, "the environment");
            } else if let Some((meant, right)) = resembled(&lower) {
                let right = right.trim_start_matches("aws_").to_ascii_uppercase();
                let message = format!("{written} is not a setting; did you mean AWS_{right}?");
                misspellings.push(Misspelling { meant, message });
            }
        }
        settings
    }

    /// Other programs keep their own settings in the files of AWS's tools, but not in the replica's.
    fn of_file(
        file: &Path,
        lines: Vec<ProfileLine>,
        misspellings: &mut Vec<Misspelling>,
    ) -> Result<Self, String> {
        let (mut settings, source) = (Self::default(), file.display().to_string());
        for ProfileLine { number, name, value } in lines {
            if let Some((name, value)) = Name::parse(&name).zip(value) {
                settings.set(name, &value, &source);
                continue;
            }
            // The line is not quoted, since it may be a key that has lost its name.
            let wrong = format!("line {number} of {} is not a setting", brief(&source));
            if let Some((meant, right)) = resembled(&name) {
                let message = format!("{wrong}; did you mean `{right} = …`?");
                misspellings.push(Misspelling { meant, message });
            } else if file.ends_with(CREDENTIALS_FILE_NAME) {
                return Err(format!(
                    "{wrong}; expected aws_access_key_id, aws_secret_access_key, aws_session_token, region, endpoint_url or ca_bundle"
                ));
            }
        }
        Ok(settings)
    }

    fn set(&mut self, name: Name, value: &str, source: &str) {
        if !value.is_empty() {
            self.0.insert(name, Setting { value: value.to_owned(), source: source.to_owned() });
        }
    }

    /// Takes what these leave out from others.
    fn or(self, mut others: Self) -> Self {
        // Half of one source's credentials would not fit those of another.
        if self.get(Key::AccessKeyId).is_some() {
            others.0.retain(|name, _| !CREDENTIALS.map(Name::Library).contains(name));
        }
        others.0.extend(self.0);
        others
    }

    /// Leaves one name for the endpoint, and one for the region.
    fn normalized(mut self) -> Self {
        if let Some(endpoint) = self.0.remove(&Name::Library(Key::S3Endpoint)) {
            self.0.insert(Name::Library(Key::Endpoint), endpoint);
        }
        if let Some(region) = self.0.remove(&Name::Library(Key::DefaultRegion)) {
            self.0.entry(Name::Library(Key::Region)).or_insert(region);
        }
        self
    }

    fn check_values(&self) -> Result<(), String> {
        let is_region =
            |it: &str| it.bytes().all(|it| it.is_ascii_alphanumeric() || b"-_".contains(&it));
        for (key, value, source) in self.of_library() {
            let why = if !value.bytes().all(|it| it.is_ascii_graphic()) {
                "has a space or a character that is not ASCII"
            } else if key == Key::Region && !is_region(value) {
                "is not the name of a region, such as eu-central-1"
            } else if key == Key::Endpoint && !is_endpoint(value) {
                "is not a URL like https://s3.example.org:9000, without a user"
            } else if key == Key::Client(ClientConfigKey::ProxyUrl) {
                "is not supported; set HTTPS_PROXY"
            } else {
                continue;
            };
            let name = if key == Key::Endpoint { "aws_endpoint_url" } else { key.as_ref() };
            return Err(format!("{name} in {} {why}", brief(source)));
        }
        Ok(())
    }

    fn require_credentials(&mut self, uses_machine_role: bool) -> Result<(), String> {
        let has = |key| self.get(key).is_some();
        match (has(Key::AccessKeyId), has(Key::SecretAccessKey)) {
            (true, true) => Ok(()),
            (true, false) | (false, true) => {
                Err("the credentials need both aws_access_key_id and aws_secret_access_key"
                    .to_owned())
            }
            _ if uses_machine_role || (has(Key::WebIdentityTokenFile) && has(Key::RoleArn)) => {
                Ok(())
            }
            // These keys sign nothing, and keep the library from looking for others.
            _ if self.get(Key::SkipSignature) == Some("true") => {
                self.set(Name::Library(Key::AccessKeyId), "none", "nobody");
                self.set(Name::Library(Key::SecretAccessKey), "none", "nobody");
                Ok(())
            }
            _ => Err(format!(
                "there are no credentials; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, name a file in AWS_SHARED_CREDENTIALS_FILE, \
                 or set {MACHINE_ROLE}=true"
            )),
        }
    }
}

impl Name {
    fn parse(written: &str) -> Option<Self> {
        match written.trim_start_matches("aws_") {
            "ca_bundle" | "ssl_cert_file" => Some(Self::Certificates),
            name => format!("aws_{name}").parse().ok().map(Self::Library),
        }
    }
}

/// A source with only its last folder, since the message of a failure goes to every client.
pub(super) fn brief(source: &str) -> &str {
    let cut = source.rmatch_indices(std::path::is_separator).nth(1);
    cut.map_or(source, |(at, _)| &source[at + 1..])
}

fn variable<'a>(variables: &'a Variables, name: &str) -> Option<&'a str> {
    variables.get(name).map(|it| it.trim()).filter(|it| !it.is_empty())
}

/// The setting that a name nearly is, with its usual name in a file.
fn resembled(written: &str) -> Option<(Name, String)> {
    let written = written.trim_start_matches("aws_");
    let is_near = |name: &str| strsim::osa_distance(written, name) <= (name.len() / 4).min(2);
    let (_, meant) = USUAL_NAMES.into_iter().find(|(name, _)| is_near(name))?;
    let (right, _) = USUAL_NAMES.into_iter().find(|(_, name)| *name == meant)?;
    let prefix = if CREDENTIALS.map(Name::Library).contains(&meant) { "aws_" } else { "" };
    Some((meant, format!("{prefix}{right}")))
}

fn is_endpoint(text: &str) -> bool {
    (text.starts_with("http://") || text.starts_with("https://"))
        && text.parse::<http::Uri>().is_ok()
        && reqwest::Url::parse(text).is_ok()
        && !text.contains(['@', '?', '#'])
}
