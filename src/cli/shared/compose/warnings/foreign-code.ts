// Finds the places at which a measured command runs a file of the host, a download or a package from a registry.
import { posix } from 'node:path';
import { buildOf } from '../extends.ts';
import { splitArguments } from '../shell.ts';
import { mountsOf } from '../short-forms.ts';
import { variablesIn, withDefaults } from '../template.ts';
import { assignmentsOf, dotted, listOf, shortened, shortOr, type Table, tableOf, textsOf } from '../tree.ts';
import { type Application, type Finding, Groups, listed, type UnmeasuredCode } from './application.ts';
import { ContentFlow, type Origin } from './content-flow.ts';
import { dockerfileSteps } from './dockerfile.ts';
import { onMachine } from './paths.ts';
import { HOOKS } from './sealable.ts';

const NOT_OF_THE_HOST = ['app-compose.json', 'docker-compose.yaml', 'persistent', '.host-shared/app-compose.json'];

export function* foreignCodeWarnings(application: Application): Iterable<Finding> {
  const machine = machineOf(application);
  const services = [...application.services];
  // One service may download into a volume what another runs.
  const alone = services.map(([name, service]) => ({
    service,
    flow: containerOf(name, service, application, machine, []),
  }));
  const written = alone.flatMap(({ service, flow }) => [...inVolumes(service, flow)]);
  const flows = services.map(([name, service]) => containerOf(name, service, application, machine, written));
  const refused = new Map<string, UnmeasuredCode>();
  // A run replaces the finding that its download is saved. Their subjects differ, so that a waiver for data allows no run.
  const refuse = (place: string, { subject }: Origin, cause: string, suffix = ''): void =>
    void refused.set(`${place} ${subject}`, { place, subject: subject + suffix, cause });
  for (const origin of [machine, ...alone.map(({ flow }) => flow)].flatMap((flow) => flow.savedDownloads()))
    refuse(
      origin.place ?? '',
      origin,
      `${origin.name} is saved without a checksum, and any program may run it`,
      '-saved',
    );
  const possible = new Groups();
  for (const { origin, place, isCertain } of [machine, ...flows].flatMap((flow) => flow.runs()))
    if (isCertain) refuse(origin.place ?? place, origin, `code that is not measured runs from ${origin.name}`);
    else possible.add(origin.place ?? place, origin.name);
  yield* new Set(refused.values().map(({ place, cause }) => `${place}: ${cause}`));
  yield* refused.values();
  for (const [place, names] of possible)
    yield `${place}: code runs from ${listed(names)}; see that a checksum fixes it, and that a mismatch stops the start`;
}

function machineOf({ scripts, allowed }: Application): ContentFlow {
  const machine = new ContentFlow();
  machine.enter('/dstack');
  for (const folder of ['/dstack', '/var/volatile/dstack']) {
    machine.files.set(`${folder}/user_config`, { name: "the host's user_config", subject: 'user_config' });
    machine.files.set(`${folder}/.host-shared`, { name: "the host's files in .host-shared", subject: '.host-shared' });
    for (const path of NOT_OF_THE_HOST) machine.files.set(`${folder}/${path}`, null);
  }
  for (const name of allowed) machine.seal(name);
  for (const [place, text] of scripts) machine.examine(place, text);
  return machine;
}

/** A container has left content that is not measured at this path of a named volume. */
interface InVolume {
  readonly writer: Table;
  readonly volume: string;
  readonly path: string;
  readonly origin: Origin;
}

function* inVolumes(writer: Table, container: ContentFlow): Iterable<InVolume> {
  for (const { type, source: volume, target } of mountsOf(writer))
    for (const [file, origin] of type === 'volume' && volume !== '' ? container.files : []) {
      const path = posix.relative(posix.resolve('/', target), file);
      if (origin !== null && !path.startsWith('..')) yield { writer, volume, path, origin };
    }
}

function containerOf(
  name: string,
  service: Table,
  application: Application,
  machine: ContentFlow,
  written: readonly InVolume[],
): ContentFlow {
  const flow = new ContentFlow();
  const placeOf = (key: string): string => dotted(['services', name, key]);
  const build = buildOf(service['build']);
  const ofImage: Record<string, readonly string[]> = {};
  for (const { instruction, code } of dockerfileSteps(withDefaults(shortOr(build, 'dockerfile_inline') ?? ''))) {
    if (instruction === 'RUN') flow.examine(placeOf('build'), code);
    else if (instruction === 'WORKDIR') flow.enter(String(code));
    else if (instruction === 'ENV' || instruction === 'ARG')
      for (const [variable, value] of assignmentsOf(splitArguments(String(code))))
        flow.assign(placeOf('build'), variable, value ?? '\0\0');
    else ofImage[instruction] = typeof code === 'string' ? ['sh', '-c', code] : code;
  }
  for (const key of ['volumes', 'configs', 'secrets'] as const)
    for (const [target, origin] of mounted(key, service, application, machine))
      if (typeof origin === 'string') {
        flow.files.set(target, null);
        flow.scripts.set(target, origin);
      } else
        flow.files.set(
          target,
          origin && { place: placeOf(key), name: `${origin.name} at ${shortened(target)}`, subject: shortened(target) },
        );
  for (const { source, target } of mountsOf(service))
    for (const { writer, volume, path, origin } of written)
      if (volume === source && writer !== service) flow.files.set(posix.resolve('/', target, path), origin);

  if (typeof service['working_dir'] === 'string') flow.enter(withDefaults(service['working_dir']));
  for (const [variable, value] of assignmentsOf(service['environment']))
    if ((value === null ? [variable] : variablesIn(value)).some((one) => application.allowed.has(one)))
      flow.seal(variable);
    else flow.assign(placeOf('environment'), variable, withDefaults(value ?? ''));

  const entrypoint = argumentsOf(service['entrypoint']);
  const command = argumentsOf(service['command']);
  const start = [
    ...(entrypoint ?? ofImage['ENTRYPOINT'] ?? []),
    ...(command ?? (entrypoint ? [] : (ofImage['CMD'] ?? []))),
  ];
  flow.examine(placeOf(command ? 'command' : entrypoint ? 'entrypoint' : 'build'), start);
  // An entry point that is a script usually ends by starting the command.
  if (entrypoint?.length === 1 && entrypoint[0]?.endsWith('.sh') && command) flow.examine(placeOf('command'), command);
  const { test } = tableOf(service['healthcheck']);
  const [form, ...check] = (typeof test === 'string' ? ['CMD-SHELL', test] : textsOf(test)).map(withDefaults);
  flow.examine(placeOf('healthcheck'), form === 'CMD-SHELL' ? check.join(' ') : check);
  for (const key of HOOKS)
    for (const hook of listOf(service[key])) flow.examine(placeOf(key), argumentsOf(tableOf(hook)['command']) ?? []);
  return flow;
}

function argumentsOf(command: unknown): string[] | undefined {
  if (typeof command === 'string') return splitArguments(withDefaults(command)).filter((word) => word !== '');
  return Array.isArray(command) ? textsOf(command).map(withDefaults) : undefined;
}

/** Gives each path that a key puts into a container, with its origin, its measured text, or null for the application's own data. */
function* mounted(
  key: 'volumes' | 'configs' | 'secrets',
  service: Table,
  { document, allowed }: Application,
  machine: ContentFlow,
): Iterable<readonly [target: string, content: Origin | string | null]> {
  function* bound(source: string, target: string): Iterable<readonly [string, Origin | null]> {
    const real = onMachine(source);
    yield [target, machine.originAt(real) ?? null];
    for (const [path, origin] of machine.files)
      if (path.startsWith(`${real}/`)) yield [posix.join(target, path.slice(real.length)), origin];
  }
  const entryOf = (name: string): Table => tableOf(tableOf(document[key])[name]);
  if (key === 'volumes') {
    for (const mount of mountsOf(service)) {
      const [target, volume] = [posix.resolve('/', mount.target), entryOf(mount.source)];
      const { device, type, o: options } = tableOf(volume['driver_opts']);
      const isElsewhere = type !== 'tmpfs' && (device !== undefined || (volume['driver'] ?? 'local') !== 'local');
      if (mount.type === 'bind') yield* bound(mount.source, target);
      else if (/\br?bind\b/.test(String(options))) yield* bound(withDefaults(String(device)), target);
      else if (isElsewhere) yield [target, { name: 'a volume outside the encrypted disk', subject: mount.source }];
    }
    return;
  }
  for (const grant of listOf(service[key])) {
    const source = shortOr(grant, 'source') ?? '';
    const target = posix.resolve(key === 'secrets' ? '/run/secrets' : '/', shortOr(tableOf(grant), 'target') ?? source);
    const { file, content, environment } = entryOf(source);
    if (typeof file === 'string') yield* bound(withDefaults(file), target);
    else if (typeof content === 'string') yield [target, withDefaults(content)];
    // A sealed value anywhere else is a finding of its own.
    else if (allowed.has(String(environment)) && target.startsWith('/run/secrets/'))
      yield [target, { name: 'a sealed secret', subject: source }];
  }
}
