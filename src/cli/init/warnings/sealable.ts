import { posix } from 'node:path';
import { buildOf } from '../compose/extends.js';
import { hasVariable, variablesIn } from '../compose/template.js';
import { assignmentsOf, dotted, eachText, listOf, type Path, type Table, tableOf } from '../compose/tree.js';
import { type Application, Groups, listed } from './application.js';

// Anybody can seal, so the host chooses the value of every allowed name. That is harmless in two places: as the value of
// an ordinary variable of a container, and as a secret. Every other place gets a warning.

const anyOf = (names: string): RegExp => new RegExp(`^(${names.trim().split(/\s+/).join('|')})$`);

const OF_ANY_PROGRAM = String.raw`
  PATH HOME SHELL ENV BASH_ENV BASHOPTS SHELLOPTS PS4 PROMPT_COMMAND ZDOTDIR XDG_(CONFIG|DATA)_(HOME|DIRS)
  LD_\w+ GCONV_PATH GLIBC_TUNABLES LOCPATH OPENSSL_(CONF|MODULES|ENGINES) GIT_(SSH|CONFIG|EXEC_PATH|ASKPASS|PROXY_COMMAND)\w*`;

/** Variables that are not ordinary: loaders, shells and runtimes read them. */
const LOADS_CODE = anyOf(String.raw`${OF_ANY_PROGRAM}
  NODE_(OPTIONS|PATH|REPL_EXTERNAL_MODULE) (NPM_CONFIG|npm_config)_\w+ BUN_OPTIONS
  PYTHON(PATH|HOME|STARTUP|USERBASE|WARNINGS|BREAKPOINT|INSPECT) (PIP|UV)_\w*(INDEX|LINKS)\w* GUNICORN_CMD_ARGS
  FLASK_APP DJANGO_SETTINGS_MODULE \w*(JAVA|JVM)_\w*(OPTS|OPTIONS|ARGS) (CATALINA|MAVEN|GRADLE|KAFKA)_OPTS CLASSPATH JAVA_HOME
  PERL5?(OPT|LIB|DB) RUBY(OPT|LIB) GEM_(HOME|PATH) BUNDLE_GEMFILE PHPRC PHP_INI_SCAN_DIR LUA_(INIT|C?PATH)\w*
  DOTNET_(STARTUP_HOOKS|ADDITIONAL_DEPS) CORECLR_PROFILER\w* ERL_[AZ]?FLAGS ELIXIR_ERL_OPTIONS GOFLAGS GOPROXY`);

const CHOOSES_PEERS = anyOf(String.raw`
  SSL_CERT_(FILE|DIR) (CURL|REQUESTS|AWS)_CA_BUNDLE NODE_EXTRA_CA_CERTS NODE_TLS_REJECT_UNAUTHORIZED PYTHONHTTPSVERIFY
  GIT_SSL_\w+ SSLKEYLOGFILE (HTTPS?|ALL)_PROXY (https?|all)_proxy (DSTACK|TAPPD)_SIMULATOR_ENDPOINT DSTACK_AGENT_ADDRESS DOCKER_HOST`);

/** The guest's start script is bash, and it and `docker compose` get every sealed variable. */
const STEERS_START = anyOf(String.raw`${OF_ANY_PROGRAM}
  (DOCKER|COMPOSE|BUILDX|BUILDKIT|EXPERIMENTAL_BUILDKIT|NERDCTL|CONTAINERD)_\w+ APP_COMPOSE_FILE TMPDIR
  SSL_CERT_(FILE|DIR) (HTTPS?|ALL)_PROXY (https?|all)_proxy`);

/** Names that people give the variables of their own scripts. Docker reads none of them. */
const OF_A_SCRIPT = /^DOCKER_(\w+_)?(USER|USERNAME|PASS|PASSWORD|TOKEN|REGISTRY|IMAGE|TAG)$/;

const IN_COMMAND_POSITION =
  /(?:\b(?:eval|exec|source)|\s\.|(?:sh|python[\d.]{0,5}) -\w?\w?c|(?:node|perl|ruby) -e|CMD-SHELL|[;&|])\s{1,8}["']?\$\$\{?(\w+)/g;
const PIPED_TO_SHELL = /\$\$\{?(\w{1,256})\}?["']?\s{0,8}\|\s{0,8}(?:ba|da)?sh\b/g;

const HOOKS = ['pre_start', 'post_start', 'pre_stop'];

export function* sealableWarnings({ document, services, allowed }: Application): Iterable<string> {
  const places = new Groups();
  const note = (names: readonly string[], place: string): void => names.forEach((name) => places.add(name, place));
  const noteAll = (value: unknown, at: Path): void =>
    eachText(value, (text, path) => text.includes('$') && note(variablesIn(text), placeOf(path)), [...at]);

  for (const [name, service] of services) {
    const at = ['services', name];
    const runs = evaluatedIn(service);
    const noteContainer = ({ environment, ...rest }: Table, path: Path): void => {
      for (const [variable, value] of assignmentsOf(environment)) {
        const isPattern = Array.isArray(environment) && hasVariable(variable);
        const sources = isPattern
          ? variablesIn(`${variable}=${value}`)
          : value === null
            ? [variable]
            : variablesIn(value);
        const effect = isPattern ? 'the name and the value of an entry of' : effectOf(variable, runs);
        if (effect !== null)
          note(
            sources.filter((one) => allowed.has(one)),
            `${effect} ${dotted([...path, 'environment'])}`,
          );
      }
      for (const [key, value] of Object.entries(rest)) {
        if (HOOKS.includes(key) && path === at)
          for (const hook of listOf(value)) noteContainer(tableOf(hook), [...at, key]);
        else if (!key.startsWith('x-') && key !== 'develop') noteAll(value, [...path, key]);
      }
    };
    noteContainer(service, at);
    for (const { source, target } of listOf(service['secrets']).map(tableOf)) {
      const { environment } = tableOf(tableOf(document['secrets'])[String(source)]);
      const isElsewhere =
        typeof target === 'string' && !posix.resolve('/run/secrets', target).startsWith('/run/secrets/');
      if (isElsewhere && typeof environment === 'string' && allowed.has(environment))
        note([environment], `the file outside /run/secrets in ${dotted([...at, 'secrets'])}`);
    }
    // An argument without a value comes from Compose's own environment.
    for (const [argument, value] of assignmentsOf(buildOf(service['build'])['args']))
      if (value === null && allowed.has(argument)) note([argument], placeOf([...at, 'build', 'args']));
  }
  for (const [key, value] of Object.entries(document)) if (!/^(services$|version$|x-)/.test(key)) noteAll(value, [key]);
  for (const [name, config] of Object.entries(tableOf(document['configs']))) {
    const { environment } = tableOf(config);
    if (typeof environment === 'string' && allowed.has(environment))
      note([environment], `the file of ${dotted(['configs', name])}`);
  }

  const steering = [...allowed].filter((name) => STEERS_START.test(name) && !OF_A_SCRIPT.test(name));
  if (steering.length > 0)
    yield `anybody can seal ${listed(steering, 32)}, which the machine's start script or its docker compose reads: use another name`;
  const alike = new Groups();
  for (const [name, where] of places) alike.add(listed(where, 4), name);
  for (const [where, names] of alike) yield `anybody can seal ${listed(names, 32)}, and so choose ${where}`;
}

/** Null for an ordinary variable. */
function effectOf(variable: string, runs: ReadonlySet<string>): string | null {
  if (LOADS_CODE.test(variable)) return `${variable}, which loads code, in`;
  if (runs.has(variable)) return `${variable}, which a shell runs as a command, in`;
  return CHOOSES_PEERS.test(variable) ? `${variable}, which decides whom the program trusts or talks to, in` : null;
}

/** The variables that a shell in the container runs, as in `sh -c "$$START"`. */
function evaluatedIn(service: Table): Set<string> {
  const names = new Set<string>();
  const { test } = tableOf(service['healthcheck']);
  const commands = [service['command'], service['entrypoint'], typeof test === 'string' ? ['CMD-SHELL', test] : test];
  const hooks = HOOKS.flatMap((key) => listOf(service[key]).map((hook) => tableOf(hook)['command']));
  for (const command of [...commands, ...hooks]) {
    const line = listOf(command).join(' ');
    for (const [, name = ''] of [...line.matchAll(IN_COMMAND_POSITION), ...line.matchAll(PIPED_TO_SHELL)])
      names.add(name);
    for (const [, special = '', name = ''] of line.matchAll(/\b(\w{1,32})=["']?\$\$\{?(\w+)/g))
      if (LOADS_CODE.test(special)) names.add(name);
  }
  return names;
}

function placeOf(path: Path): string {
  const end = path.findIndex((key) => typeof key === 'number');
  const keys = (end === -1 ? path : path.slice(0, end)).slice(0, 4);
  if (keys[0] === 'configs' && keys[2] === 'content') return `part of the file in ${dotted(keys)}`;
  const isCommand = keys[0] === 'services' && /^(command|entrypoint|test|dockerfile_inline)$/.test(String(keys.at(-1)));
  return isCommand ? `part of what runs in ${dotted(keys)}` : dotted(keys);
}
