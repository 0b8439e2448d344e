import { sha256 } from '../../../../lib/crypto/sha256.ts';
import { hex } from '../../../../lib/encoding/hex.ts';
import { eachText, listOf, shortened, shortOr, type Table, tableOf } from '../tree.ts';
import { type Application, Groups, listed } from './application.ts';

/** A script that removes the containers makes Compose create them anew. */
export const RECREATES = /--force-recreate|\bcompose\b.{0,200}\s(down|rm)\b|\bdocker\s+(rm|container\s+(rm|prune))\b/;

/**
 * Compose copies `configs.*.content` into a container when it creates it, and recreates one only if the service itself has
 * changed. Containers outlive a boot, so a changed content is measured but not used.
 */
export function* configWarnings({ document, services, script, keyProvider }: Application): Iterable<string> {
  // With another provider, the disk and its containers do not outlive a change.
  const outlives = keyProvider === 'kms' && !RECREATES.test(script);
  const [stale, readOnly, digests] = [new Groups(), new Groups(), new Map<string, string>()];
  const entryOf = (kind: string, name: string): Table => tableOf(tableOf(document[kind])[name]);
  for (const [name, service] of services) {
    const granted = (kind: string): string[] =>
      listOf(service[kind]).flatMap((entry) => shortOr(entry, 'source') ?? []);
    const texts = new Set<string>();
    if (outlives && 'configs' in service) eachText(service, (text) => texts.add(text));
    const marks = new Set([...texts].flatMap((text) => [...text.matchAll(/(?<![0-9a-f])[0-9a-f]{8}/g)].flat()));
    for (const config of new Set(granted('configs'))) {
      const { content } = entryOf('configs', config);
      if (!outlives || typeof content !== 'string' || texts.has(content)) continue;
      if (!digests.has(config)) digests.set(config, hex(sha256(content)).slice(0, 8));
      if (!marks.has(digests.get(config) ?? '')) stale.add(name, config);
    }
    if (service['read_only'] !== true) continue;
    for (const kind of ['configs', 'secrets'])
      for (const one of granted(kind))
        if ('content' in entryOf(kind, one) || 'environment' in entryOf(kind, one))
          readOnly.add(name, `${kind}.${one}`);
  }
  for (const [name, configs] of stale)
    yield `service ${shortened(name)}: a change to the content of config ${listed(configs)} is measured, but a second boot keeps the old file; give the content an anchor, and use that as a label of the service too`;
  for (const [name, files] of readOnly)
    yield `service ${shortened(name)}: Compose cannot copy ${listed(files)} into a read_only container, and will not start it`;
}
