import { Tappd } from '../../../gen/dstack/guestagent/v1/tappd_pb.ts';
import { invalidArgument } from '../../lib/errors/service-error.ts';
import type { KeyDeriver } from '../derive-key.ts';
import type { TaggedQuoter } from '../tagged-quote.ts';
import { evidenceOptions } from '../../http/evidence-options.ts';
import type { GuestAgentDependencies } from './guest-agent.ts';
import { infoMessage } from './instance.ts';
import { assertNamed } from './key-name.ts';
import { serve, type Served } from '../../http/served.ts';
import { wantedCertificate } from './wanted-certificate.ts';

export interface TappdDependencies extends Pick<GuestAgentDependencies, 'giveKey' | 'tlsKeys' | 'getInfo' | 'build'> {
  readonly keys: KeyDeriver;
  readonly quoter: TaggedQuoter;
}

/** The older guest socket. As on the newer one, anybody who reaches it may call everything. */
export function tappdService({ keys, giveKey, tlsKeys, quoter, getInfo, build }: TappdDependencies): Served {
  return serve(Tappd, {
    async deriveKey(request, context) {
      const [wanted, options] = [wantedCertificate(request), evidenceOptions(context)];
      if (request.randomSeed) return tlsKeys.fresh(wanted, options);
      assertNamed('path', request.path, context);
      return giveKey('Tappd.DeriveKey', request.path, await tlsKeys.derived(request.path, wanted, options));
    },

    deriveK256Key({ path, purpose, algorithm, rootEpoch, appEpoch, withEpochs }, context) {
      if ((rootEpoch ?? appEpoch) !== undefined || withEpochs)
        throw invalidArgument('DeriveK256Key takes no epoch: use GetKey on dstack.sock');
      assertNamed('path', path, context);
      const { key, signatureChain } = keys.getKey({ path, purpose, algorithm });
      return giveKey('Tappd.DeriveK256Key', path, { k256Key: key, k256SignatureChain: [...signatureChain] });
    },

    tdxQuote: ({ reportData, hashAlgorithm, prefix }, context) =>
      quoter.quote({ content: reportData, hashAlgorithm, prefix }, evidenceOptions(context)),

    rawQuote({ reportData, challenge }, context) {
      if (challenge?.length) throw invalidArgument('RawQuote takes no challenge: use Attest on dstack.sock');
      return quoter.quote({ content: reportData, hashAlgorithm: 'raw', prefix: '' }, evidenceOptions(context));
    },

    info: async () => infoMessage(await getInfo()),

    version: () => build,
  });
}
