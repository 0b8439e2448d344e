import { buildOf } from '../extends.ts';
import { mountsOf } from '../short-forms.ts';
import { withDefaults } from '../template.ts';
import { assignmentsOf, dotted, listOf, shortened, shortOr, type Table, tableOf, textsOf } from '../tree.ts';
import { type Application, type Finding, Groups, listed, type UnmeasuredCode } from './application.ts';
import { dockerfileInputs } from './dockerfile.ts';

export const isPinned = (image: string): boolean => /@(sha256:[0-9a-f]{64}|sha512:[0-9a-f]{128})$/.test(image);
/** Under any other `pull_policy`, a registry's image can replace the one that was built. */
const NEVER_REPLACES = /^(build|never|missing|if_not_present)$/;
const isRemote = (context: string): boolean => /^(\w+:\/\/|git@|github\.com\/)/.test(context);

const withoutSecrets = (url: string): string => url.replace(/\/\/[^/]*@/, '//').replace(/\?[^#]*/, '');

/** Code that the compose hash does not fix. */
export function* imageWarnings({ services }: Application): Iterable<Finding> {
  // With `build`, `image` only names the result. Other services may use that, unless a profile keeps it from being built.
  const builders = [...services.values()].filter((service) => 'build' in service && !('profiles' in service));
  const built = new Set(builders.map((service) => service['image']));
  const found = new Groups();
  for (const [name, service] of services) {
    const { images, notes, doubts } = buildInputs(service);
    const isBuilt = (image: string): boolean =>
      NEVER_REPLACES.test(String(service['pull_policy'] ?? 'missing')) &&
      (built.has(image) || ('build' in service && image === service['image']));
    const used = {
      image: textsOf(service['image']),
      pre_start: listOf(service['pre_start']).flatMap((hook) => shortOr(tableOf(hook), 'image') ?? []),
      volumes: mountsOf(service).flatMap(({ type, source }) => (type === 'image' ? [source] : [])),
    };
    const note = (key: string, cause: string, subject?: string): UnmeasuredCode => ({
      place: dotted(['services', name, key]),
      ...(subject !== undefined && { subject: shortened(subject) }),
      cause,
    });
    const others = notes.map(([subject, cause]) => note('build', cause, subject));
    if ('provider' in service)
      others.push(note('provider', 'provider runs a program of the machine that is not measured here'));
    if ('models' in service) others.push(note('models', 'models are pulled by name, and are not measured'));
    for (const [key, all] of Object.entries({ ...used, build: images })) {
      const loose = new Set(all.filter((one) => !isPinned(one) && (key === 'build' || !isBuilt(one))));
      if (loose.size > 0) found.add(withoutDigest(loose), name);
      for (const image of loose) yield { ...note(key, withoutDigest(new Set([image])), image), lacksDigest: true };
    }
    for (const finding of others) {
      found.add(finding.cause, name);
      yield finding;
    }
    for (const doubt of doubts) found.add(doubt, name);
  }
  for (const [note, names] of found) yield `service ${listed(names)}: ${note}`;
}

const withoutDigest = (images: ReadonlySet<string>): string =>
  `${images.size > 1 ? 'each of the images' : 'image'} ${listed(images)} has no digest, so its code can change under the same compose hash; add @sha256:…`;

type Note = readonly [subject: string, cause: string];

/** `notes` name inputs that are certainly not measured, and `doubts` the other faults. */
function buildInputs(service: Table): { images: string[]; notes: Note[]; doubts: string[] } {
  if (!('build' in service)) return { images: [], notes: [], doubts: [] };
  const build = buildOf(service['build']);
  const [context, inline] = [shortOr(build, 'context') ?? '.', shortOr(build, 'dockerfile_inline')];
  const contexts = assignmentsOf(build['additional_contexts']);
  const values = new Map(assignmentsOf(build['args']).map(([name, value]) => [name, value && withDefaults(value)]));
  const inputs =
    inline === undefined
      ? null
      : dockerfileInputs(
          withDefaults(inline),
          values,
          contexts.map(([name]) => name),
        );
  const [images, notes, doubts] = [[...(inputs?.images ?? [])], new Array<Note>(), new Array<string>()];
  const noteContext = (place: string, files: string): void => {
    if (!isRemote(place))
      notes.push(['files', `build refers to files that are not measured, and are not on the machine: ${files}`]);
    else if (!/#[0-9a-f]{40}\b/.test(place))
      notes.push([
        withoutSecrets(place),
        'build takes files from a URL that names no commit, so they are not measured',
      ]);
    else if (inputs === null)
      doubts.push('build takes its Dockerfile from a commit; see that the images in it have digests');
  };
  if (inputs === null) noteContext(context, shortened(context));
  else if (inputs.files.length > 0) noteContext(context, listed(inputs.files));
  for (const url of inputs?.downloads ?? [])
    notes.push([
      withoutSecrets(url),
      'dockerfile_inline adds a URL without --checksum, so its content is not measured',
    ]);
  for (const place of contexts.map(([, value]) => value ?? '')) {
    if (place.startsWith('docker-image://')) images.push(place.slice('docker-image://'.length));
    else if (!place.startsWith('service:')) noteContext(place.replace('oci-layout://', ''), shortened(place));
  }
  if (listOf(build['cache_from']).length > 0)
    notes.push(['cache_from', 'build.cache_from lets layers that are not measured stand in for the build']);
  if ('ssh' in build) doubts.push('build.ssh needs keys that are not on the machine');
  return { images, notes, doubts };
}
