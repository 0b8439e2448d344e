import { buildOf } from '../extends.js';
import { mountsOf } from '../short-forms.js';
import { withDefaults } from '../../../../lib/compose/template.js';
import { assignmentsOf, listOf, shortened, shortOr, type Table, tableOf } from '../../../../lib/compose/tree.js';
import { type Application, Groups, listed } from './application.js';
import { dockerfileInputs } from './dockerfile.js';

const isPinned = (image: string): boolean => /@(sha256:[0-9a-f]{64}|sha512:[0-9a-f]{128})$/.test(image);
const isRemote = (context: string): boolean => /^(\w+:\/\/|git@|github\.com\/)/.test(context);

/** Code that the compose hash does not fix. */
export function* imageWarnings({ services }: Application): Iterable<string> {
  // With `build`, `image` only names the result, which other services may then use.
  const built = new Set([...services.values()].flatMap((service) => ('build' in service ? [service['image']] : [])));
  const found = new Groups();
  for (const [name, service] of services) {
    const { images, notes } = buildInputs(service);

    const used = [
      ...[service, ...listOf(service['pre_start'])].flatMap((container) => shortOr(tableOf(container), 'image') ?? []),
      ...mountsOf(service).flatMap(({ type, source }) => (type === 'image' ? [source] : [])),
    ];

    const loose = [...used.filter((one) => !built.has(one)), ...images].filter((one) => !isPinned(one));
    if (loose.length > 0)
      notes.push(
        `${new Set(loose).size > 1 ? 'each of the images' : 'image'} ${listed(loose)} has no digest, so its code can change under the same compose hash; add @sha256:…`,
      );
    if ('provider' in service) notes.push('provider runs a program of the machine that is not measured here');
    if ('models' in service) notes.push('models are pulled by name, and are not measured');
    for (const note of notes) found.add(note, name);
  }
  for (const [note, names] of found) yield `service ${listed(names)}: ${note}`;
}

function buildInputs(service: Table): { images: string[]; notes: string[] } {
  if (!('build' in service)) return { images: [], notes: [] };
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
  const [images, notes] = [[...(inputs?.images ?? [])], new Array<string>()];
  const noteContext = (place: string, files: string): void => {
    if (!isRemote(place))
      notes.push(`build refers to files that are not measured, and are not on the machine: ${files}`);
    else if (!/#[0-9a-f]{40}\b/.test(place))
      notes.push('build takes files from a URL that names no commit, so they are not measured');
    else if (inputs === null)
      notes.push('build takes its Dockerfile from a commit; see that the images in it have digests');
  };
  if (inputs === null) noteContext(context, shortened(context));
  else if (inputs.files.length > 0) noteContext(context, listed(inputs.files));
  if (inputs?.downloads === true)
    notes.push('dockerfile_inline adds a URL without --checksum, so its content is not measured');
  for (const place of contexts.map(([, value]) => value ?? '')) {
    if (place.startsWith('docker-image://')) images.push(place.slice('docker-image://'.length));
    else if (!place.startsWith('service:')) noteContext(place.replace('oci-layout://', ''), shortened(place));
  }
  if (listOf(build['cache_from']).length > 0)
    notes.push('build.cache_from lets layers that are not measured stand in for the build');
  if ('ssh' in build) notes.push('build.ssh needs keys that are not on the machine');
  return { images, notes };
}
