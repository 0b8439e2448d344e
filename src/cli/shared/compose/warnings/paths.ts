import { posix } from 'node:path';
import { AGENT_SERVICE, HOST_SHARED } from '../agent-service.ts';
import { mountsOf } from '../short-forms.ts';
import { withDefaults } from '../template.ts';
import { dotted, listOf, shortened, shortOr, type Table, tableOf, textsOf } from '../tree.ts';
import { type Application, type Finding, Groups, listed, type UnmeasuredCode } from './application.ts';
import { LOADS_CODE } from './special-variables.ts';

// A guest runs Compose in /dstack, with none of the user's files.

const AGENT_SOCKET = /^\/run\/(dstack|tappd)\.sock$/;

const ENGINE = /^\/run\/(docker\.sock|containerd(\/.*)?)$|^\/run$/;
const SEALED_VALUES = /^\/dstack\/\.host-shared\/\.decrypted-env(\.json)?$/;
const OF_THE_HOST =
  /^\/dstack\/(user_config|\.host-shared\/\.(user-config|sys-config\.json|instance_info|encrypted-env))$/;
const REMOTE = /^(\w+:\/\/|git@)/;

/** What a guest has, and whose content is measured, is the application's own, or is the kernel's. */
const HARMLESS = [
  AGENT_SOCKET,
  /^\/dstack\/((\.host-shared\/)?app-compose\.json|docker-compose\.yaml)$/,
  /^\/dstack\/persistent(\/|$)/,
  /^\/dev\/(null|zero|u?random|shm|fuse|net\/tun|nvidia[\w-]*)$/,
];

/** Each completes "<paths> …". The first that fits is taken. */
const KNOWN: readonly (readonly [RegExp, string])[] = [
  [/^\/run\/dstack(\/|$)/, "has no socket unless the agent's internal.address is changed; mount /var/run/dstack.sock"],
  [ENGINE, 'lets the container start code that is not measured, as root of the machine'],
  [/^\/dstack\/\.host-shared\/\.appkeys\.json$/, "holds all of the application's keys, and the key of its disk"],
  [SEALED_VALUES, 'holds the sealed values of all services, and anybody can seal'],
  [
    /^\/dstack\/\.host-shared\/\.sealed-env$/,
    'comes from the host, only from upstream dstack 0.6.4 on, and is not measured; the variables reach environment without it',
  ],
  [OF_THE_HOST, 'comes from the host, and is not measured'],
  [/^\/$/, "is the whole machine, with the application's keys, Docker's socket and files that the host chooses"],
  [
    /^\/dstack(\/\.host-shared)?$/,
    "has none of your files on the machine; it has the application's keys, and files that the host chooses, which are not measured",
  ],
];

const MISSING = 'is not measured, and is not on the machine';
const OF_THE_SYSTEM =
  "is the machine's path, not your computer's: the compose hash does not cover it, and it may be missing";

export function* pathWarnings({ document, services, script, allowed }: Application): Iterable<Finding> {
  const [found, verdicts] = [new Map<string, Groups>(), new Map<string, string | null>()];
  const unmeasured: UnmeasuredCode[] = [];
  const sealsCode = [...allowed].some((name) => LOADS_CODE.test(name));
  const note = (place: string, key: string, path: string): void => {
    if (!verdicts.has(path)) verdicts.set(path, verdictOn(path, script));
    const verdict = verdicts.get(path) ?? null;
    if (verdict === null) return;
    const paths = found.get(verdict) ?? new Groups();
    found.set(verdict, paths);
    const shown = path.replace(/\/\/[^/]*@/, '//');
    paths.add(shown, place);
    if (bringsCode(key, path, sealsCode))
      unmeasured.push({ place, subject: shortened(shown), cause: `${shortened(shown)} ${verdict}` });
  };
  let reachesAgent = false;
  for (const [name, service] of services)
    for (const [key, path] of pathsOf(service)) {
      if (name === AGENT_SERVICE && key === 'volumes' && onMachine(path) === HOST_SHARED) continue;
      note(dotted(['services', name, key]), key, path);
      reachesAgent ||=
        key === 'volumes' &&
        /run|^\/$/.test(path) &&
        /^\/(run(\/(dstack|tappd)\.sock|\/dstack(\/.*)?)?)?$/.test(onMachine(path));
    }
  for (const entry of listOf(document['include']))
    for (const path of typeof entry === 'string'
      ? [entry]
      : ['path', 'env_file'].flatMap((key) => textsOf(tableOf(entry)[key])))
      note('include', 'include', withDefaults(path));

  const external: string[] = [];
  for (const kind of ['configs', 'secrets', 'volumes', 'networks'])
    for (const [name, value] of Object.entries(tableOf(document[kind]))) {
      const [entry, place] = [tableOf(value), dotted([kind, name])];
      const { device, type, o: options } = tableOf(entry['driver_opts']);
      if (typeof entry['file'] === 'string') note(place, kind, withDefaults(entry['file']));
      const actual = shortOr(entry, 'name') ?? shortOr(tableOf(entry['external']), 'name') ?? name;
      const isBuiltIn = kind === 'networks' && ['host', 'bridge', 'none'].includes(actual);
      if (!/^(undefined|false|n|no|off)$/i.test(String(entry['external'])) && !isBuiltIn && !mentions(script, actual))
        external.push(place);
      if (kind !== 'volumes' || type === 'tmpfs') continue;
      if (typeof device === 'string' && /\br?bind\b/.test(String(options))) note(place, kind, withDefaults(device));
      else if (device !== undefined || (entry['driver'] ?? 'local') !== 'local')
        yield `${place} is not on the machine's encrypted disk, and its content is not measured`;
    }

  for (const [verdict, paths] of found) {
    const places = listed(
      [...paths.values()].flatMap((each) => [...each]),
      4,
    );
    yield `${places}: ${paths.size > 1 ? 'each of ' : ''}${listed(paths.keys(), 24)} ${verdict}`;
  }
  if (external.length > 0)
    yield `${listed(external)}: external, but nothing makes that on the machine before Compose starts`;
  yield* unmeasured;
  const engines = [...services].flatMap(([name, service]) => (service['use_api_socket'] === true ? [name] : []));
  const cause = 'use_api_socket lets the container start code that is not measured';
  if (engines.length > 0) yield `service ${listed(engines)}: ${cause}`;
  for (const name of engines) yield { place: dotted(['services', name, 'use_api_socket']), cause };
  const mayBeElsewhere = 'include' in document || [...services.values()].some((service) => 'extends' in service);
  if (!reachesAgent && !mayBeElsewhere)
    yield 'no service can get keys: add the service that `dstack init --print-agent <image>` prints, or mount /var/run/dstack.sock:/var/run/dstack.sock';
}

/**
 * Compose obeys the files of some keys. The file of a mount is data, unless it is the way to the container engine.
 * @param sealsCode true if a sealed variable has a name that loads code
 */
function bringsCode(key: string, path: string, sealsCode: boolean): boolean {
  if (key === 'include' || key === 'extends') return true;
  const real = onMachine(path);
  if (key !== 'env_file') return real === '/' || ENGINE.test(real);
  return (
    OF_THE_HOST.test(real) || real.endsWith('/.host-shared/.sealed-env') || (sealsCode && SEALED_VALUES.test(real))
  );
}

export function* pathsOf(service: Table): Iterable<readonly [key: string, path: string]> {
  for (const { type, source } of mountsOf(service)) if (type === 'bind' || type === 'npipe') yield ['volumes', source];
  const written = {
    env_file: listOf(service['env_file']).map((entry) => shortOr(entry, 'path')),
    label_file: textsOf(service['label_file']),
    extends: [tableOf(service['extends'])['file']],
    credential_spec: [tableOf(service['credential_spec'])['file']],
    security_opt: textsOf(service['security_opt']).map(
      (entry) => /^seccomp[=:](?!(?:unconfined|builtin)$)(.+)/.exec(entry)?.[1],
    ),
    devices: listOf(service['devices']).map((entry) => /^\/[^:]*/.exec(shortOr(entry, 'source') ?? '')?.[0]),
  };
  for (const [key, paths] of Object.entries(written))
    for (const path of textsOf(paths)) yield [key, withDefaults(path)];
}

export function onMachine(path: string): string {
  const absolute = posix.resolve('/dstack', path.slice(0, 4096).replace(/^\$\{?PWD\b\}?/, '.'));
  return absolute.replace(/^\/var\/run(?=\/|$)/, '/run').replace(/^\/var\/volatile\/dstack(?=\/|$)/, '/dstack');
}

/** Null if there is nothing to say. */
function verdictOn(path: string, script: string): string | null {
  if (REMOTE.test(path)) return 'is fetched at each boot, and is not measured';
  const real = onMachine(path);
  if (HARMLESS.some((pattern) => pattern.test(real))) return null;
  const known = KNOWN.find(([pattern]) => pattern.test(real));
  if (known !== undefined) return known[1];
  if (real.startsWith('/dstack/.host-shared/'))
    return 'is none of the files that a host can deliver, so it is not on the machine';
  // The script is measured, and can write there.
  if (/^\/(dstack|tmp|run)\//.test(real) && mentions(script, real.replace(/^\/dstack\//, ''))) return null;
  return real.startsWith('/dstack/') || !path.startsWith('/') ? MISSING : OF_THE_SYSTEM;
}

/** As a word or a path of its own, not as part of a longer name. */
function mentions(script: string, name: string): boolean {
  if (name === '' || name.length > 256 || !script.includes(name)) return false;
  return new RegExp(String.raw`(?<![\w.-])${name.replaceAll(/[^\w/]/g, '.')}(?![\w.-])`).test(script);
}
