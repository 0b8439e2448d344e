import { Tappd } from '../../../gen/dstack/guestagent/v1/tappd_pb.ts';
import { invalidArgument } from '../../lib/errors/service-error.ts';
import type { KeyDeriver } from '../derive-key.ts';
import type { TaggedQuoter } from '../tagged-quote.ts';
import { evidenceOptions } from '../../http/evidence-options.ts';
import type { GuestAgentDependencies } from './guest-agent.ts';
import { scheduled } from './scheduled.ts';
import { infoMessage } from './instance.ts';
import { assertNamed, TAKES_PATH } from './key-name.ts';
import { anonymous, rpcs, type Served } from '../../http/rpcs.ts';
import { wantedCertificate } from './wanted-certificate.ts';

export interface TappdDependencies extends Pick<
  GuestAgentDependencies,
  'giveKey' | 'tlsKeys' | 'getInfo' | 'build' | 'turns'
> {
  readonly keys: KeyDeriver;
  readonly quoter: TaggedQuoter;
}

/** The older guest socket. As on the newer one, anybody who reaches it may call everything. */
export function tappdService({ keys, giveKey, tlsKeys, quoter, getInfo, build, turns }: TappdDependencies): Served {
  return rpcs(Tappd, {
    deriveKey: anonymous(
      scheduled(turns, 'large', (request, call) => {
        const wanted = wantedCertificate(request);
        if (request.randomSeed) return tlsKeys.fresh(wanted, evidenceOptions(call));
        assertNamed('path', request.path, call);
        return giveKey('Tappd.DeriveKey', request.path, tlsKeys.derived(request.path, wanted, evidenceOptions(call)));
      }),
      { strict: true, nameFields: ['path', 'random_seed'] },
    ),

    deriveK256Key: anonymous(
      scheduled(turns, 'small', ({ path, purpose, algorithm, rootEpoch, appEpoch, withEpochs }, call) => {
        if ((rootEpoch ?? appEpoch) !== undefined || withEpochs)
          throw invalidArgument('DeriveK256Key takes no epoch: use GetKey on dstack.sock');
        assertNamed('path', path, call);
        const { key, signatureChain } = keys.getKey({ path, purpose, algorithm });
        return giveKey('Tappd.DeriveK256Key', path, { k256Key: key, k256SignatureChain: [...signatureChain] });
      }),
      TAKES_PATH,
    ),

    tdxQuote: anonymous(
      ({ reportData, hashAlgorithm, prefix }, call) =>
        quoter.quote({ content: reportData, hashAlgorithm, prefix }, evidenceOptions(call)),
      { mainFields: ['report_data'] },
    ),

    rawQuote: anonymous(({ reportData, challenge }, call) => {
      if (challenge?.length) throw invalidArgument('RawQuote takes no challenge: use Attest on dstack.sock');
      return quoter.quote({ content: reportData, hashAlgorithm: 'raw', prefix: '' }, evidenceOptions(call));
    }),

    info: anonymous(async () => infoMessage(await getInfo())),

    version: anonymous(() => build),
  });
}
