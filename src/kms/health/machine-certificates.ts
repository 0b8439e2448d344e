import type { CollateralGetter } from '../../attestation/collateral.ts';
import { lacksPckChain, pckChainRequestOf } from '../../attestation/dcap/missing-chain.ts';
import { pemOf } from '../../attestation/dcap/pck-chain.ts';
import { readChain } from '../../attestation/dcap/signed-document.ts';
import type { PlatformEvidence } from '../../attestation/evidence/attestation.ts';
import type { BootInfo } from '../../attestation/evidence/boot-info.ts';
import type { VerifiedAttestation } from '../../attestation/evidence/verified.ts';
import { carriedCertificates } from '../../attestation/sev-snp/certificates.ts';
import { parseSnpReport } from '../../attestation/sev-snp/report.ts';
import { endorsementOf } from '../../attestation/sev-snp/verify.ts';
import { parseQuote } from '../../attestation/tdx/quote.ts';
import { BoundedMap } from '../../lib/async/bounded-map.ts';
import { equalBytes } from '../../lib/encoding/bytes.ts';
import { type Certificate, parseCertificate } from '../../lib/x509/certificate.ts';
import { type Ending, stateOf } from '../../lib/x509/ending.ts';

const HOSTS = { capacity: 4096, maxKeyLength: 200 };
/** Seconds after which a host's certificates are read again, and after which a host that has not come back is forgotten. */
const AFTER = { reading: 3_600, forgetting: 30 * 86_400 };

interface Host {
  readonly at: number;
  first: Ending | null;
}

/** The certificates that accepted machines bring in their evidence. Those of AWS are new in each document. */
export class MachineCertificates {
  readonly #collateral: CollateralGetter;
  readonly #clock: () => number;
  readonly #hosts = new BoundedMap<Host>(HOSTS);

  /** @param clock unix seconds */
  constructor(collateral: CollateralGetter, clock: () => number) {
    this.#collateral = collateral;
    this.#clock = clock;
  }

  /** Never throws. */
  observe({ variant, attestation }: VerifiedAttestation, { deviceId }: Pick<BootInfo, 'deviceId'>): void {
    const { platform } = attestation;
    if (platform.kind === 'nitro-enclave' || platform.kind === 'aws-nitro-tpm') return;
    const [key, now] = [`${variant} ${deviceId}`, this.#clock()];
    const known = this.#hosts.get(key);
    const earlier = known?.first ?? null;
    const isWarning = earlier !== null && stateOf(earlier, now) !== 'ok';
    if (known !== undefined && !isWarning && Math.abs(now - known.at) < AFTER.reading) return;
    const host: Host = { at: now, first: earlier };
    this.#hosts.set(key, host);
    const keepFirst = (all: readonly Certificate[]): void => {
      // No verification looks at the dates of a root.
      const [first] = all
        .filter((one) => !equalBytes(one.issuerRaw, one.subjectRaw))
        .toSorted((a, b) => a.notAfter - b.notAfter);
      const common = { kind: 'machine-certificate', of: '', detail: `device ${deviceId}` } as const;
      host.first = first ? { ...common, end: first.notAfter, lifetime: first.notAfter - first.notBefore } : null;
    };
    // Verification has read the same bytes, and the next hour brings another try.
    this.#certificatesIn(platform).then(keepFirst, () => undefined);
  }

  endings(): readonly Ending[] {
    const since = this.#clock() - AFTER.forgetting;
    return this.#hosts.entries().flatMap(([, { at, first }]) => (first !== null && at > since ? [first] : []));
  }

  async #certificatesIn(
    platform: Extract<PlatformEvidence, { kind: 'tdx' | 'gcp-tdx' | 'sev-snp' }>,
  ): Promise<readonly Certificate[]> {
    if (platform.kind === 'sev-snp') {
      const { leaf, intermediate } = carriedCertificates(
        platform.certChain,
        endorsementOf(parseSnpReport(platform.report)),
      );
      return [leaf, intermediate].filter((one) => one !== null);
    }
    const quote = parseQuote(platform.quote);
    const pem = lacksPckChain(quote)
      ? await this.#collateral.getPckChain?.(pckChainRequestOf(quote))
      : pemOf(quote.auth.certification);
    return [
      ...(pem ? readChain(pem, 'PCK') : []),
      ...(platform.kind === 'gcp-tdx' ? [parseCertificate(platform.tpmQuote.akCert)] : []),
    ];
  }
}
