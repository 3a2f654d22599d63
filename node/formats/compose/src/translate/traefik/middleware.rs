//! Translates one middleware. Its service stores the result in a label, from which other projects read it.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::labels::{Label, Section};
use super::ports::Ports;
use crate::limits::TRAEFIK_REGEX_BYTES;
use crate::translate::names;

/// The response headers that one option sets to its value.
const TEXT_HEADERS: [(&str, &str); 6] = [
    ("contentsecuritypolicy", "content-security-policy"),
    (
        "contentsecuritypolicyreportonly",
        "content-security-policy-report-only",
    ),
    ("custombrowserxssvalue", "x-xss-protection"),
    ("customframeoptionsvalue", "x-frame-options"),
    ("permissionspolicy", "permissions-policy"),
    ("referrerpolicy", "referrer-policy"),
];
/// Those that one option turns on, unless another gives their value.
const FLAG_HEADERS: [(&str, &str, &str); 3] = [
    ("browserxssfilter", "x-xss-protection", "1; mode=block"),
    ("contenttypenosniff", "x-content-type-options", "nosniff"),
    ("framedeny", "x-frame-options", "DENY"),
];
/// Options that only change how Traefik reports, caches or compresses, or that the ingress always has.
const IGNORED: [&str; 9] = [
    "basicauth.realm",
    "compress",
    "forwardauth.addauthcookiestoresponse",
    "forwardauth.headerfield",
    "forwardauth.maxresponsebodysize",
    "forwardauth.trustforwardheader",
    "headers.hostsproxyheaders",
    "headers.sslproxyheaders",
    "retry",
];

/// What a middleware does to the requests of a router.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Effect {
    /// It cannot be translated, for this reason.
    Closed(String),
    /// The references to other middlewares.
    Chain(Vec<String>),
    ToHttps,
    /// Keys of the `http` table, of which a router can have each once.
    Keys(Map<String, Value>),
    /// The same for the keys of authentication.
    Authentication(Map<String, Value>),
    Rewrite(Value),
    ResponseHeaders(BTreeMap<String, String>),
    /// The value of `Strict-Transport-Security` over HTTPS.
    Hsts(String),
}

/// A translated middleware.
#[derive(Debug, PartialEq)]
pub(super) struct Middleware {
    pub effects: Vec<Effect>,
    /// The name and the content of its password file.
    pub secret: Option<(String, String)>,
}

/// The labels of a middleware that have not been translated.
struct Options<'a>(BTreeMap<String, Label<'a>>, Label<'a>);

impl<'a> Options<'a> {
    fn need(&mut self, key: &str) -> Result<Label<'a>, String> {
        let missing = || {
            self.1
                .fault(&format!("belongs to a middleware without `{key}`"))
        };
        self.0.remove(key).ok_or_else(missing)
    }

    fn flag(&mut self, key: &str) -> Result<bool, String> {
        self.0.remove(key).map_or(Ok(false), Label::flag)
    }

    /// The headers below a key.
    fn headers(&mut self, key: &str) -> Result<BTreeMap<String, String>, String> {
        let all = self.0.extract_if(.., |name, _| name.starts_with(key));
        let all = all.map(|(name, label)| match &name[key.len()..] {
            "host" | "connection" | "upgrade" => Err(label.unsupported()),
            name => Ok((name.to_owned(), label.text().to_owned())),
        });
        all.collect()
    }
}

pub(super) fn translate(
    name: &str,
    section: &Section<'_>,
    ports: &mut Ports<'_, '_>,
) -> Middleware {
    let (mut options, mut secret) = (Options(section.keys.clone(), section.first), None);
    let kind = section.keys.keys().find_map(|it| it.split('.').next());
    let effects = match kind.unwrap_or_default() {
        "basicauth" => {
            let project = names::label(&ports.project.name);
            let name = format!("{project}/traefik-{}", names::segment(name));
            basic_auth(&mut options, &name).map(|(effect, users)| {
                secret = Some((name, users));
                vec![effect]
            })
        }
        "forwardauth" => forward_auth(&mut options, ports).map(|it| vec![it]),
        "headers" => headers(&mut options),
        kind => simple(kind, &mut options),
    };
    let is_ignored = |key: &str| {
        let mut rests = IGNORED.iter().filter_map(|it| key.strip_prefix(it));
        rests.any(|it| it.is_empty() || it.starts_with('.'))
    };
    let rest = options.0.iter().find(|it| !is_ignored(it.0));
    let effects = match (effects, rest) {
        (Ok(effects), None) => effects,
        (Err(why), _) => vec![Effect::Closed(why)],
        (Ok(_), Some((_, label))) => vec![Effect::Closed(label.unsupported())],
    };
    Middleware { effects, secret }
}

fn object(value: Value) -> Map<String, Value> {
    let Value::Object(mut keys) = value else {
        return Map::new();
    };
    keys.retain(|_, it| !it.is_null());
    keys
}

fn simple(kind: &str, options: &mut Options<'_>) -> Result<Vec<Effect>, String> {
    let list = |label: Label<'_>| Vec::from_iter(label.list().map(str::to_owned));
    Ok(vec![match kind {
        "chain" => Effect::Chain(list(options.need("chain.middlewares")?)),
        "ipallowlist" | "ipwhitelist" => {
            let label = options.need(&format!("{kind}.sourcerange"))?;
            let is_range = |it: &str| {
                it.split('/')
                    .next()
                    .is_some_and(|it| it.parse::<IpAddr>().is_ok())
            };
            if label.list().count() == 0 || !label.list().all(is_range) {
                return Err(label.fault("must list IP addresses or CIDR ranges"));
            }
            Effect::Keys(object(json!({ "allow": list(label) })))
        }
        "stripprefix" => {
            options.flag("stripprefix.forceslash")?;
            Effect::Rewrite(
                json!({ "strip_prefixes": list(options.need("stripprefix.prefixes")?) }),
            )
        }
        "addprefix" => {
            Effect::Rewrite(json!({ "add_prefix": options.need("addprefix.prefix")?.text() }))
        }
        "redirectregex" => {
            let label = options.need("redirectregex.regex")?;
            regex::RegexBuilder::new(label.text())
                .size_limit(TRAEFIK_REGEX_BYTES)
                .build()
                .map_err(|_| label.fault("is not a regular expression"))?;
            Effect::Rewrite(json!({
                "url_regex": label.text(),
                "redirect": options.need("redirectregex.replacement")?.text(),
                "permanent": options.flag("redirectregex.permanent")?,
            }))
        }
        "redirectscheme" => {
            options.flag("redirectscheme.permanent")?;
            options
                .0
                .retain(|key, it| (&**key, it.text()) != ("redirectscheme.port", "443"));
            let label = options.need("redirectscheme.scheme")?;
            (label.text() == "https")
                .then_some(Effect::ToHttps)
                .ok_or_else(|| label.unsupported())?
        }
        "buffering" => {
            let label = options.need("buffering.maxrequestbodybytes")?;
            let limit = match label
                .text()
                .parse::<u64>()
                .map_err(|_| label.fault("must be a number"))?
            {
                0 => "unlimited".to_owned(),
                bytes => format!("{}KiB", bytes.div_ceil(1024)),
            };
            Effect::Keys(object(json!({ "max_body": limit })))
        }
        _ => return Ok(Vec::new()),
    }])
}

fn basic_auth(options: &mut Options<'_>, secret: &str) -> Result<(Effect, String), String> {
    if let Some(label) = options.0.get("basicauth.usersfile") {
        return Err(label.fault(
            "names a file in Traefik's container, and the ingress needs `basicauth.users`",
        ));
    }
    let label = options.need("basicauth.users")?;
    // Unescape `$$`, which no hash contains. Interpolation leaves it in a value that comes from a
    // variable or a `label_file`.
    let users = Vec::from_iter(label.list().map(|it| it.replace("$$", "$")));
    let is_user = |line: &String| {
        let (_, hash) = line.split_once(':').unwrap_or_default();
        let is_known = ["$2", "$apr1$", "$1$", "{SHA}"]
            .iter()
            .any(|it| hash.starts_with(it));
        is_known && !line.contains(char::is_control)
    };
    if users.is_empty() || !users.iter().all(is_user) {
        return Err(
            label.fault("must list users as `htpasswd` writes them, with `$$` for each `$`")
        );
    }
    let keys = json!({
        "basic_auth": secret,
        "keep_authorization": !options.flag("basicauth.removeheader")?,
        "user_header": options.0.remove("basicauth.headerfield").map(Label::text),
    });
    Ok((
        Effect::Authentication(object(keys)),
        users.join("\n") + "\n",
    ))
}

fn forward_auth(options: &mut Options<'_>, ports: &mut Ports<'_, '_>) -> Result<Effect, String> {
    let label = options.need("forwardauth.address")?;
    let rest = label.text().strip_prefix("http://").unwrap_or_default();
    let (authority, path) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
    let (host, number) = authority.split_once(':').unwrap_or((authority, "80"));
    let number = number.parse().ok().filter(|it| *it != 0);
    let (service, port) = number.and_then(|it| ports.approver(host, it)).ok_or_else(|| {
        label.fault("must be http://NAME:PORT, with a service of the project that defines the middleware")
    })?;
    let headers = options.0.remove("forwardauth.authresponseheaders");
    let auth = json!({
        "service": service,
        "port": port,
        "path": format!("/{}", path.strip_prefix('/').unwrap_or(path)),
        "headers": Vec::from_iter(headers.into_iter().flat_map(Label::list)),
    });
    Ok(Effect::Authentication(object(
        json!({ "forward_auth": auth }),
    )))
}

fn headers(options: &mut Options<'_>) -> Result<Vec<Effect>, String> {
    let (mut effects, mut secure) = (Vec::new(), BTreeMap::new());
    effects.extend(
        options
            .flag("headers.sslredirect")?
            .then_some(Effect::ToHttps),
    );
    for (key, name, value) in FLAG_HEADERS {
        let is_on = options.flag(&format!("headers.{key}"))?;
        secure.extend(is_on.then(|| (name.to_owned(), value.to_owned())));
    }
    for (key, name) in TEXT_HEADERS {
        let label = options
            .0
            .remove(&format!("headers.{key}"))
            .filter(|it| !it.text().is_empty());
        secure.extend(label.map(|it| (name.to_owned(), it.text().to_owned())));
    }
    let mut directives = String::new();
    for (key, text) in [
        ("stsincludesubdomains", "; includeSubDomains"),
        ("stspreload", "; preload"),
    ] {
        directives += if options.flag(&format!("headers.{key}"))? {
            text
        } else {
            ""
        };
    }
    let is_forced = options.flag("headers.forcestsheader")?;
    if let Some(label) = options
        .0
        .remove("headers.stsseconds")
        .filter(|it| it.text() != "0")
    {
        let seconds: u64 = label
            .text()
            .parse()
            .map_err(|_| label.fault("must be a number"))?;
        let value = format!("max-age={seconds}{directives}");
        match is_forced {
            true => _ = secure.insert("strict-transport-security".to_owned(), value),
            false => effects.push(Effect::Hsts(value)),
        }
    }
    // Of two effects that set a response header, the first one applies.
    let custom = options.headers("headers.customresponseheaders.")?;
    effects.insert(0, Effect::ResponseHeaders(custom));
    effects.push(Effect::ResponseHeaders(secure));
    let request = options.headers("headers.customrequestheaders.")?;
    effects.extend((!request.is_empty()).then(|| Effect::Rewrite(json!({ "headers": request }))));
    Ok(effects)
}
