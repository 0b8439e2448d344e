// The PCK certificate of one host, as a PCCS serves it (notes/attestation.md section 6.6).
import { CollateralError } from '../../lib/errors/collateral-error.ts';
import type { PckChainRequest } from '../collateral.ts';
import type { RecordedAnswer } from '../recording.ts';
import type { PccsGet } from './ask-pccs.ts';
import { INSTALL_PROVIDER, isChainOf, MAX_CHAINS_OF_HOST, plainChain } from './missing-chain.ts';
import { chainHeader, isSuccess, type PccsAnswer, pccsBase } from './pccs-answers.ts';

const PATH = '/sgx/certification/v4/pckcert';
const ISSUER_CHAIN = 'SGX-PCK-Certificate-Issuer-Chain';
const PEM_END = '-----END CERTIFICATE-----\n';
/** Intel's statuses for a host that it does not know, and those of a PCCS that may not ask Intel or got no certificate. */
const UNKNOWN_HOST: ReadonlySet<number> = new Set([404, 461, 462]);

/** A PCK chain, and the host that it was fetched for. That is a hint: nothing signed connects the two. */
export interface HostChain {
  /** As in `PckChainRequest`. */
  readonly qeId: string;
  readonly pem: string;
}

/** Path and query of the request, relative to `pccsBase`. */
export function pckTarget({ qeId, encryptedPpid, cpuSvn, pceSvn, pceId }: PckChainRequest): string {
  return `${PATH}?qeid=${qeId}&encrypted_ppid=${encryptedPpid}&cpusvn=${cpuSvn}&pcesvn=${pceSvn}&pceid=${pceId}`;
}

/**
 * Asks one PCCS for the chain of a host. Nothing is verified.
 * @param url as configured, with or without the API's path
 * @throws CollateralError COLLATERAL_UNAVAILABLE, COLLATERAL_ANSWER_INVALID, and what `get` throws
 */
export async function requestPckChain(url: string, wanted: PckChainRequest, get: PccsGet): Promise<string> {
  const answer = await get(pccsBase(url) + pckTarget(wanted), { mayBeMissing: true });
  const none = (why: string): CollateralError =>
    new CollateralError(
      'COLLATERAL_UNAVAILABLE',
      `the quote carries no PCK certificate, and ${new URL(url).host} ${why}: ${INSTALL_PROVIDER}`,
    );
  if (UNKNOWN_HOST.has(answer.status)) throw none(`has none for its host (status ${answer.status})`);
  if (!isSuccess(answer)) throw none(`answered the request for it with ${answer.status}`);
  // A PCCS falls back to the certificate of a lower TCB level, which has another key.
  const level = Object.entries(answer.headers).find(([name]) => name.toLowerCase() === 'sgx-tcbm')?.[1];
  if (level !== undefined && level.toUpperCase() !== wanted.cpuSvn + wanted.pceSvn)
    throw none("has one only for another TCB level than the host's firmware");
  return chainOf(answer);
}

function chainOf(answer: PccsAnswer): string {
  const issuers = chainHeader('PCK certificate', answer, [ISSUER_CHAIN.toLowerCase()]);
  return plainChain(`${Buffer.from(answer.body).toString('latin1')}\n${issuers}`);
}

/**
 * The answer that a chain can be read from again, for a recording.
 * @param base URL the recording names as the source, without a slash at its end
 */
export function answerOfPckChain(pem: string, wanted: PckChainRequest, base: string): Omit<RecordedAnswer, 'target'> {
  const chain = plainChain(pem);
  const end = chain.indexOf(PEM_END) + PEM_END.length;
  return {
    url: base + pckTarget(wanted),
    status: 200,
    headers: { [ISSUER_CHAIN]: encodeURIComponent(chain.slice(end)) },
    body: Buffer.from(chain.slice(0, end), 'latin1'),
  };
}

/** The chains among recorded answers, the last first. @throws CollateralError COLLATERAL_ANSWER_INVALID */
export function recordedChains(recorded: readonly RecordedAnswer[]): readonly HostChain[] {
  return recorded.toReversed().flatMap((answer) => {
    const qeId = answer.target.includes(`${PATH}?`)
      ? /[?&]qeid=([0-9a-f]{32})(?:&|$)/i.exec(answer.target)?.[1]
      : undefined;
    return qeId === undefined || !isSuccess(answer) ? [] : [{ qeId: qeId.toUpperCase(), pem: chainOf(answer) }];
  });
}

/** The chain of the request, or else any of its host, so that the refusal can say that it does not fit; null for none. */
export function chainOfHost(chains: readonly HostChain[], wanted: PckChainRequest): string | null {
  const ofHost = [...new Set(chains.filter(({ qeId }) => qeId === wanted.qeId).map(({ pem }) => pem))];
  const fitting = ofHost.length > 1 ? ofHost.slice(0, MAX_CHAINS_OF_HOST).find((pem) => isChainOf(wanted, pem)) : null;
  return fitting ?? ofHost[0] ?? null;
}
