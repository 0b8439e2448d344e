// Variables that well-known programs obey. No such list is complete.

export const anyOf = (names: string): RegExp => new RegExp(`^(${names.trim().split(/\s+/).join('|')})$`);

/** Not `ENV`, which only an interactive shell reads. */
const OF_ANY_PROGRAM = String.raw`
  PATH HOME SHELL BASH_ENV BASHOPTS SHELLOPTS PS4 PROMPT_COMMAND ZDOTDIR XDG_(CONFIG|DATA)_(HOME|DIRS)
  LD_(PRELOAD|AUDIT|LIBRARY_PATH|ORIGIN_PATH|DYNAMIC_WEAK|DEBUG\w*|PROFILE\w*)
  GCONV_PATH GLIBC_TUNABLES LOCPATH OPENSSL_(CONF|MODULES|ENGINES) GIT_(SSH|CONFIG|EXEC_PATH|ASKPASS|PROXY_COMMAND)\w*`;

/** Variables that are not ordinary: loaders, shells and runtimes read them. */
export const LOADS_CODE = anyOf(String.raw`${OF_ANY_PROGRAM}
  NODE_(OPTIONS|PATH|REPL_EXTERNAL_MODULE) (NPM_CONFIG|npm_config)_\w+ BUN_OPTIONS
  PYTHON(PATH|HOME|STARTUP|USERBASE|WARNINGS|BREAKPOINT|INSPECT) (PIP|UV)_\w*(INDEX|LINKS)\w* GUNICORN_CMD_ARGS
  FLASK_APP DJANGO_SETTINGS_MODULE \w*(JAVA|JVM)_\w*(OPTS|OPTIONS|ARGS) (CATALINA|MAVEN|GRADLE|KAFKA)_OPTS CLASSPATH JAVA_HOME
  PERL5?(OPT|LIB|DB) RUBY(OPT|LIB) GEM_(HOME|PATH) BUNDLE_GEMFILE PHPRC PHP_INI_SCAN_DIR LUA_(INIT|C?PATH)\w*
  DOTNET_(STARTUP_HOOKS|ADDITIONAL_DEPS) CORECLR_PROFILER\w* ERL_[AZ]?FLAGS ELIXIR_ERL_OPTIONS GOFLAGS GOPROXY
  POSTGRES_INITDB_ARGS AWS_(CONFIG|SHARED_CREDENTIALS)_FILE GOOGLE_EXTERNAL_ACCOUNT_ALLOW_EXECUTABLES VAULT_CONFIG_PATH CURL_HOME`);

export const CHOOSES_PEERS = anyOf(String.raw`
  SSL_CERT_(FILE|DIR) (CURL|REQUESTS|AWS)_CA_BUNDLE NODE_EXTRA_CA_CERTS NODE_TLS_REJECT_UNAUTHORIZED PYTHONHTTPSVERIFY
  GIT_SSL_\w+ SSLKEYLOGFILE (HTTPS?|ALL)_PROXY (https?|all)_proxy (DSTACK|TAPPD)_SIMULATOR_ENDPOINT DSTACK_AGENT_ADDRESS DOCKER_HOST
  (VAULT|BAO)_(\w*ADDR|CA(CERT|PATH)\w*|SKIP_VERIFY|TLS_SERVER_NAME|HTTP_PROXY|NAMESPACE) SPIFFE_ENDPOINT_SOCKET
  AWS_(ENDPOINT_URL\w*|ROLE_ARN|WEB_IDENTITY_TOKEN_FILE|CONTAINER_CREDENTIALS_\w+|EC2_METADATA_SERVICE_ENDPOINT)
  GOOGLE_(APPLICATION_CREDENTIALS|CLOUD_UNIVERSE_DOMAIN) GCE_METADATA_\w+ CLOUDSDK_(API_ENDPOINT|AUTH|PROXY)_\w+
  DSTACK_VERIFIER_\w+ OTEL_EXPORTER_OTLP_\w*ENDPOINT ETH_RPC_URL POSTGRES_HOST_AUTH_METHOD PGSSL(MODE|ROOTCERT) ACME_CA`);

const OF_A_PEER = anyOf(String.raw`
  (\w+_)?(APP(LICATION)?_?IDS?|SPIFFE_?IDS?|TRUST_?DOMAINS?|COMPOSE_?HASH(ES)?)(_(\d+|LIST|ALLOWLIST|HEX))?
  (\w+_)?PEERS?_?(IDS?|IDENTIT(Y|IES)|APPS?|CA(_?(CERT|FILE|PEM|BUNDLE))?|ALLOWLIST)(_(\d+|LIST))?
  (\w+_)?(ALLOWED|AUTHORI[SZ]ED|ACCEPTED|EXPECTED|TRUSTED)_?(PEER|APP|APPLICATION|CALLER)S?`);

/** These companies call a customer's account an app id. */
const OF_A_VENDOR = anyOf(String.raw`
  (\w+_)?(AGORA|ALGOLIA|AZURE|DISCORD|FACEBOOK|FB|FIREBASE|GH|GIT_?HUB|INTERCOM|META|MICROSOFT|ONESIGNAL|PRIVY|PUSHER|SLACK|TELEGRAM|WECHAT)_APP(LICATION)?_?ID`);

/**
 * True for the names that people give to the identity of another application, such as `PEER_APP_ID`. Its address is
 * not one: the host has the network anyway, and the check of the identity refuses whoever else answers.
 */
export function namesPeer(variable: string): boolean {
  const name = variable.replaceAll(/(?<=[a-z])(?=[A-Z][a-z])|[.-]/g, '_').toUpperCase();
  return OF_A_PEER.test(name) && !OF_A_VENDOR.test(name);
}

/** The guest's start script is bash, and it and `docker compose` get every sealed variable. */
export const STEERS_START = anyOf(String.raw`${OF_ANY_PROGRAM}
  (DOCKER|COMPOSE|BUILDX|BUILDKIT|EXPERIMENTAL_BUILDKIT|NERDCTL|CONTAINERD)_\w+ APP_COMPOSE_FILE TMPDIR
  SSL_CERT_(FILE|DIR) (HTTPS?|ALL)_PROXY (https?|all)_proxy`);

/** With these names among those, the start script or Compose runs other code, files or engines. */
export const CHOOSES_START = anyOf(String.raw`${OF_ANY_PROGRAM}
  DOCKER_(HOST|CONTEXT|CONFIG) COMPOSE_(FILE|ENV_FILES|PROFILES) BUILDX_(BUILDER|CONFIG) BUILDKIT_HOST
  EXPERIMENTAL_BUILDKIT_SOURCE_POLICY NERDCTL_TOML CONTAINERD_ADDRESS APP_COMPOSE_FILE`);

/** Names that people give the variables of their own scripts. Docker reads none of them. */
export const OF_A_SCRIPT = /^DOCKER_(\w+_)?(USER|USERNAME|PASS|PASSWORD|TOKEN|REGISTRY|IMAGE|TAG)$/;

/** With these, Phala Cloud's pre-launch script and images with an SSH server set who may log in. */
export const GRANTS_LOGIN = anyOf(
  String.raw`\w*AUTHORIZED_KEYS? (DSTACK_)?ROOT_(PASSWORD|PUBLIC_KEY) \w*SSH_PUB(LIC)?_?KEYS?`,
);
