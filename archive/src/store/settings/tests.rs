use super::*;

const KEYS: [(&str, &str); 2] = [("AWS_ACCESS_KEY_ID", "id\n"), ("AWS_SECRET_ACCESS_KEY", "key")];
const URL: &str = "https://store.example";

/// Resolves in a home with these files.
fn resolved(variables: &[(&str, &str)], files: &[(&str, &str)]) -> Result<Settings, String> {
    let home = tempfile::tempdir().unwrap();
    std::fs::create_dir(home.path().join(".aws")).unwrap();
    for (name, text) in files {
        std::fs::write(home.path().join(name), text.replace("URL", URL)).unwrap();
    }
    let variables = [&[(HOME_VARIABLE, home.path().to_str().unwrap())], variables].concat();
    let variables = variables.iter().map(|(name, value)| (name.to_string(), value.to_string()));
    Settings::resolve(&variables.collect(), Some(&home.path().join(CREDENTIALS_FILE_NAME)))
}

fn refusal(variables: &[(&str, &str)], files: &[(&str, &str)]) -> String {
    resolved(variables, files).map(|it| it.describe()).unwrap_err()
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
        assert!(refusal(variables, &[]).starts_with("there are no credentials"));
    }
    assert!(resolved(&[(MACHINE_ROLE, "true")], &[]).is_ok());
}

#[test]
fn a_malformed_setting_is_named_and_not_quoted() {
    assert!(resolved(&KEYS, &[]).is_ok());
    for (name, value) in [
        ("AWS_SESSION_TOKEN", "hush\nhush"),
        ("AWS_ENDPOINT_URL", "https://id:hush@s3"),
        ("AWS_ENDPOINT_URL", "hush:9000"),
        ("AWS_REGION", "hush/"),
        ("AWS_PROXY_URL", "http://hush"),
    ] {
        let said = refusal(&[KEYS[0], KEYS[1], (name, value)], &[]);
        assert!(said.contains(&name[4..].to_lowercase()) && !said.contains("hush"), "{said}");
    }
}

#[test]
fn a_file_has_profiles_or_variables() {
    let text = "export AWS_REGION=\"eu\"\r\n[other]\naws_access_key_id = b\n[default]\n# aws_token = c\n\
                aws_access_key_id = a=\n  secret_access_key: s\n";
    let settings = resolved(&[], &[(CREDENTIALS_FILE_NAME, text)]).unwrap();
    let values = [Key::Region, Key::AccessKeyId, Key::SecretAccessKey, Key::Token];
    assert_eq!(values.map(|it| settings.get(it)), [Some("eu"), Some("a="), Some("s"), None]);
}

#[test]
fn an_endpoint_is_found_wherever_the_tools_of_aws_find_it() {
    for (profile, config) in [
        ("", "[default]\noutput = json\nendpoint_url = URL"),
        ("own", "[default]\nendpoint_url = https://other\n[profile own]\nendpoint_url = URL"),
        ("", "[default]\ns3 =\n  endpoint_url = URL\nendpoint_url = https://other"),
        (
            "",
            "[services own]\ns3 =\n  endpoint_url = URL\nsqs =\n  endpoint_url = https://other\n[default]\nservices = own",
        ),
    ] {
        let variables = [KEYS[0], KEYS[1], ("AWS_PROFILE", profile)];
        let settings = resolved(&variables, &[(".aws/config", config)]).unwrap();
        assert_eq!(settings.endpoint(), Some(URL), "{config}");
        assert!(settings.describe().contains("config says"));
    }
}

#[test]
fn the_configuration_of_the_user_gives_only_what_the_others_leave_out() {
    let config = "[default]\nregion = far\nca_bundle = own.pem\naws_session_token = old\ns3 =\n  endpoint_url = https://other";
    let files = [(".aws/config", config), (CREDENTIALS_FILE_NAME, "endpoint_url = URL")];
    let settings = resolved(&[KEYS[0], KEYS[1], ("AWS_DEFAULT_REGION", "near")], &files).unwrap();
    let values = [Key::Endpoint, Key::Region, Key::Token].map(|it| settings.get(it));
    assert_eq!(values, [Some(URL), Some("near"), None]);
    assert_eq!(settings.certificates(), Some(Path::new("own.pem")));
    let ignoring = [KEYS[0], KEYS[1], ("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS", "true")];
    assert_eq!(resolved(&ignoring, &files[..1]).unwrap().endpoint(), None);
}

#[test]
fn a_misspelt_endpoint_is_refused_instead_of_meaning_aws() {
    for file in [CREDENTIALS_FILE_NAME, ".aws/credentials", ".aws/config"] {
        for name in
            ["endpont_url =", "endpoint-url =", "EndpointUrl =", "s3_endpoint =", "endpoint_url"]
        {
            let said = refusal(&KEYS, &[(file, &format!("[default]\n{name} URL"))]);
            assert!(
                said.starts_with("line 2 of") && said.ends_with("`endpoint_url = …`?"),
                "{said}"
            );
        }
    }
    for name in ["AWS_ENDPOINT_URI", "AWS_S3_ENDPOINT"] {
        assert!(refusal(&[KEYS[0], KEYS[1], (name, URL)], &[]).ends_with("mean AWS_ENDPOINT_URL?"));
    }
    let files = [(".aws/config", "[profile own]\nendpoint_url = URL")];
    assert!(refusal(&[KEYS[0], KEYS[1], ("AWS_PROFILE", "onw")], &files).contains("AWS_PROFILE"));
}

#[test]
fn only_the_file_of_the_replica_has_no_settings_of_other_programs() {
    let said = refusal(&KEYS, &[(CREDENTIALS_FILE_NAME, "region = eu\nhush = URL")]);
    assert!(said.starts_with("line 2 of") && !said.contains("hush"), "{said}");
    let others =
        "[default]\nx_security_token_expires = soon\nsso_region = eu\nuse_fips_endpoint = false";
    let variables = [KEYS[0], KEYS[1], ("AWS_PAGER", "less"), ("AWS_ENDPOINT_URL_SQS", URL)];
    assert_eq!(resolved(&variables, &[(".aws/credentials", others)]).unwrap().endpoint(), None);
    let both = [KEYS[0], KEYS[1], ("AWS_S3_ENDPOINT", "other"), ("AWS_ENDPOINT_URL", URL)];
    assert_eq!(resolved(&both, &[]).unwrap().endpoint(), Some(URL));
}
