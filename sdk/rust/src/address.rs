//! Where the guest agent is, and what to do when it is not there.

use crate::Error;
use std::io;
use std::path::Path;

/// Where a container mounts a volume with the socket. The folder is there before the agent is, and outlasts it.
const VOLUMES: [&str; 2] = ["/run/dstack", "/var/run/dstack"];
/// Those of an OS image, then those in a volume. The first one that exists is used.
const SOCKETS: [&str; 4] =
    ["/var/run/dstack.sock", "/run/dstack.sock", "/run/dstack/dstack.sock", "/var/run/dstack/dstack.sock"];

pub(crate) const USE_SOCKET: &str =
    "Use the path of dstack.sock: /var/run/dstack.sock, or the one that `dstack dev` prints";

const LOAD_ENV: &str = "when it is ready, load the env file that it prints in this shell";
const MOUNT: &str = "mount it into the container (in the Compose file, volumes: [\"dstack:/run/dstack:ro\"] \
                     beside a service dstack-agent, or else [\"/var/run/dstack.sock:/var/run/dstack.sock\"])";
const AGENT_IS_AWAY: &str = "the guest agent of this volume is not running. \
                             Read the log of the service dstack-agent, and check that it mounts the same volume";

#[derive(Debug, PartialEq)]
pub(crate) enum Address {
    Unix(String),
    /// Host with port, and what the path of each call begins with.
    Http {
        host: String,
        prefix: String,
    },
}

impl Address {
    /// The endpoint given, else that of the environment, else the usual socket.
    pub(crate) fn find(endpoint: Option<&str>) -> Result<Self, Error> {
        let from_environment = std::env::var("DSTACK_SIMULATOR_ENDPOINT").ok();
        let given = endpoint.or(from_environment.as_deref()).filter(|given| !given.is_empty());
        match given {
            Some(given) => Self::parse(given),
            None => {
                let present = SOCKETS.into_iter().find(|path| Path::new(path).exists());
                let path =
                    present.or_else(|| SOCKETS.into_iter().find(|path| is_in_volume(path))).unwrap_or(SOCKETS[0]);
                Ok(Self::Unix(path.to_owned()))
            }
        }
    }

    fn parse(endpoint: &str) -> Result<Self, Error> {
        if endpoint.starts_with("https://") {
            let problem = format!("{endpoint}: this client has no TLS; use a unix socket or an http URL");
            return Err(Error::new("INVALID_ENDPOINT", problem));
        }
        let Some(url) = endpoint.strip_prefix("http://") else {
            return Ok(Self::Unix(endpoint.strip_prefix("unix:").unwrap_or(endpoint).to_owned()));
        };
        // They would end the line of the request that the host or path stands in.
        if url.contains(|character: char| character.is_whitespace() || character.is_control()) {
            return Err(Error::new("INVALID_ENDPOINT", "the URL of the guest agent contains white space"));
        }
        let (host, prefix) = url.split_once('/').unwrap_or((url, ""));
        let has_port = host.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok());
        let host = if has_port { host.to_owned() } else { format!("{host}:80") };
        let prefix = match prefix.trim_end_matches('/') {
            "" => String::new(),
            prefix => format!("/{prefix}"),
        };
        Ok(Self::Http { host, prefix })
    }

    /// Whether a connection failed because an agent has yet to listen in its volume. Nothing was sent then.
    pub(crate) fn is_awaited(&self, cause: &io::Error) -> bool {
        matches!(self, Self::Unix(path) if is_in_volume(path) && how_gone(path, cause).is_some())
    }

    pub(crate) fn is_in_volume(&self) -> bool {
        matches!(self, Self::Unix(path) if is_in_volume(path))
    }

    /// Says what to do about a failed connection.
    pub(crate) fn explain(&self, cause: &io::Error) -> String {
        let path = match self {
            Self::Http { host, .. } => return format!("no guest agent at http://{host}: {cause}. {USE_SOCKET}"),
            Self::Unix(path) => path,
        };
        let gone = how_gone(path, cause);
        if let Some(gone) = gone.filter(|_| is_in_volume(path)) {
            return format!("{gone} at {path}: {AGENT_IS_AWAY}");
        }
        if let Some((gone, environment)) = gone.zip(development_environment(path)) {
            return format!(
                "{gone} at {path}: start `dstack dev` if it has stopped, \
                 and {LOAD_ENV} (last time: `. {environment}`)"
            );
        }
        match cause.kind() {
            io::ErrorKind::NotFound if SOCKETS.contains(&path.as_str()) => format!(
                "no socket at {path}: {MOUNT}. Without a TEE, start `dstack dev`, \
                 and {LOAD_ENV} (without --onboard or --dir: `. ~/.dstack-dev/env`)"
            ),
            io::ErrorKind::NotFound => format!("no socket at {path}: {MOUNT}, or correct the path. {USE_SOCKET}"),
            io::ErrorKind::PermissionDenied => {
                format!("no permission to use the socket {path}: run as a user who may write to it")
            }
            _ if Path::new(path).is_dir() => format!("{path} is a directory: {}", explain_folder(Path::new(path))),
            io::ErrorKind::ConnectionRefused => format!(
                "nothing listens at {path}: the guest agent is not running, \
                 or it was restarted after this container started; then restart the container"
            ),
            _ => format!("the guest agent at {path} broke the connection: {cause}"),
        }
    }
}

fn is_in_volume(socket: &str) -> bool {
    socket.rsplit_once('/').is_some_and(|(folder, _)| VOLUMES.contains(&folder) && Path::new(folder).exists())
}

fn how_gone(socket: &str, cause: &io::Error) -> Option<&'static str> {
    match cause.kind() {
        io::ErrorKind::NotFound => Some("no socket"),
        io::ErrorKind::ConnectionRefused if !Path::new(socket).is_dir() => Some("nothing listens"),
        _ => None,
    }
}

/// The file that sets up a shell for the `dstack dev` whose socket this is, as a shell word; None for other sockets.
fn development_environment(socket: &str) -> Option<String> {
    let (above, name) = socket.strip_suffix("/dstack.sock")?.rsplit_once('/')?;
    let folder = above.strip_suffix("/apps").or((name == "agent").then_some(above))?;
    let file = format!("{folder}/env");
    if std::env::var("DSTACK_DEV_DIR").as_deref() != Ok(folder) && !Path::new(&file).exists() {
        return None;
    }
    let is_plain = file.chars().all(|character| character.is_ascii_alphanumeric() || "_./-".contains(character));
    Some(if is_plain { file } else { format!("'{}'", file.replace('\'', "'\\''")) })
}

/// Says what to do about a folder in place of the socket. One that is not empty may hold keys.
fn explain_folder(path: &Path) -> String {
    if path.read_dir().is_ok_and(|mut entries| entries.next().is_none()) {
        return "Docker makes one when a container starts before the socket exists. \
                Remove it on the machine with rmdir, start the guest agent, then create the container again"
            .to_owned();
    }
    let inside = path.join("dstack.sock");
    let socket =
        if inside.exists() { inside.to_string_lossy() } else { "the path of the guest agent's dstack.sock".into() };
    format!("the endpoint must be the socket itself. Use {socket}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advises_to_remove_only_an_empty_folder() {
        let folder = std::env::temp_dir().join(format!("dstack-folder-{}", std::process::id()));
        let advice = || Address::Unix(folder.display().to_string()).explain(&io::ErrorKind::ConnectionRefused.into());
        std::fs::create_dir(&folder).unwrap();
        assert!(advice().contains("rmdir"));
        std::fs::write(folder.join(".keys"), "").unwrap();
        assert!(advice().ends_with("itself. Use the path of the guest agent's dstack.sock"));
        std::fs::write(folder.join("dstack.sock"), "").unwrap();
        assert!(advice().ends_with(&format!("itself. Use {}/dstack.sock", folder.display())));
        std::fs::remove_dir_all(&folder).unwrap();
    }

    #[test]
    fn knows_the_sockets_of_a_development_system() {
        let folder = std::env::temp_dir().join(format!("dstack dev-{}", std::process::id()));
        let advice = |below: &str, kind: io::ErrorKind| {
            Address::Unix(format!("{}/{below}/dstack.sock", folder.display())).explain(&kind.into())
        };
        std::fs::create_dir(&folder).unwrap();
        assert!(advice("agent", io::ErrorKind::NotFound).contains("mount it"));
        std::fs::write(folder.join("env"), "").unwrap();
        let step = format!("(last time: `. '{}/env'`)", folder.display());
        assert!(advice("agent", io::ErrorKind::NotFound).ends_with(&step));
        assert!(advice("apps/agent", io::ErrorKind::ConnectionRefused).ends_with(&step));
        std::fs::remove_dir_all(&folder).unwrap();
    }

    #[test]
    fn names_the_env_file_where_the_usual_socket_is_missing() {
        let advice = Address::Unix(SOCKETS[0].to_owned()).explain(&io::ErrorKind::NotFound.into());
        assert!(advice.ends_with("(without --onboard or --dir: `. ~/.dstack-dev/env`)"));
    }

    #[test]
    fn understands_sockets_and_urls() {
        let http = |host: &str, prefix: &str| Address::Http { host: host.to_owned(), prefix: prefix.to_owned() };
        assert_eq!(Address::parse("/a.sock"), Ok(Address::Unix("/a.sock".to_owned())));
        assert_eq!(Address::parse("unix:/a.sock"), Ok(Address::Unix("/a.sock".to_owned())));
        assert_eq!(Address::parse("http://localhost:8090/"), Ok(http("localhost:8090", "")));
        assert_eq!(Address::parse("http://[::1]/a/b/"), Ok(http("[::1]:80", "/a/b")));
        assert_eq!(Address::parse("https://localhost").unwrap_err().code(), "INVALID_ENDPOINT");
        for injected in ["http://a:1/b HTTP/1.0\r\nX: y", "http://a\nX:1", "http://a:1/b c"] {
            assert_eq!(Address::parse(injected).unwrap_err().code(), "INVALID_ENDPOINT");
        }
    }
}
