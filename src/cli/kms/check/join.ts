import type { FieldName, GetMetaResponse } from '../../../client/messages.ts';
import type { KmsConfig } from '../../../kms/config/kms-config.ts';
import { isChainHash } from '../../../kms/config/expected-root.ts';
import { isJsonObject } from '../../../lib/encoding/json-fields.ts';
import { parseBoundedJson } from '../../../lib/encoding/json-limits.ts';
import { askMeta } from './replicas.ts';
import { type Trial, trial } from './trial.ts';
import { messageChain } from '../../../lib/errors/base.ts';
import { hasStoredKeys } from './key-directory.ts';

/** Whether the KMSs that the keys come from answer, and say that they have the expected root. */
export function trySources(config: KmsConfig): readonly Promise<Trial>[] {
  const { join, joinTokenFile, expectedRoots } = config;
  return join.map((url) =>
    trial('core.join', url, async () => {
      const answer = await askMeta(url).catch(messageChain);
      if (typeof answer === 'string')
        return (await hasStoredKeys(config))
          ? { status: 'warning', says: `${answer}; this KMS has its keys, and needs that one only for a later root` }
          : { status: 'failed', says: answer };
      const { status, body } = answer;
      // The token goes only to a KMS whose evidence was verified, which this command does not do.
      if (joinTokenFile !== null)
        return status === 401
          ? {
              status: 'warning',
              says: 'asks for a token, as an admin listener does; its root and the token were not checked',
              untried: 'the join itself',
            }
          : { status: 'failed', says: 'asks for no token, but core.join_token_file is set: name its admin port' };
      const meta: unknown = parseBoundedJson(Buffer.from(body).toString('utf8'));
      const field = (name: FieldName<GetMetaResponse>): unknown => (isJsonObject(meta) ? meta[name] : undefined);
      const root = field('k256_pubkey');
      if (typeof root !== 'string') return { status: 'failed', says: 'gives no answer of a KMS with root keys' };
      const lists = ['earlier_k256_pubkeys', 'later_k256_pubkeys', 'held_root_hashes'] as const;
      const [earlier, later, hashes] = lists.map(field);
      const roots = [root, earlier, later, hashes].flat();
      // Upstream's KMS publishes no chain hashes.
      return expectedRoots?.some((pin) => roots.includes(pin) || (hashes === undefined && isChainHash(pin))) === false
        ? { status: 'failed', says: `has root ${root}, which core.expected_root does not name` }
        : {
            says: `has root ${root}, as it says; its evidence and its policy were not checked`,
            untried: 'the join itself',
          };
    }),
  );
}
