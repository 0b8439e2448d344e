// A Nitro Enclave that keeps running. Its evidence names no root, and its key derives from the root that it pins.
import { randomBytes, X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { STRICT_POLICY } from '../../../../src/attestation/appraisal/policy.ts';
import { createAttestationVerifier } from '../../../../src/attestation/evidence/attestation-verifier.ts';
import { attestedCsr } from '../../../../src/client/kms-cert-signer.ts';
import { createKmsClient, type KmsClientOptions } from '../../../../src/client/kms-client.ts';
import { randomP256Key } from '../../../../src/lib/crypto/p256.ts';
import { certificateReportData } from '../../../../src/lib/crypto/report-data.ts';
import { sha256 } from '../../../../src/lib/crypto/sha256.ts';
import { hex } from '../../../../src/lib/encoding/hex.ts';
import { KmsClientError } from '../../../../src/lib/errors/kms-client-error.ts';
import { createDevelopmentNitro, developmentPcrs } from '../../../../src/simulator/nitro/nitro-platform.ts';
import { developmentRoots } from '../../../../src/simulator/roots.ts';
import { createDevelopmentCollateral } from '../../../../src/simulator/tdx/tdx-collateral.ts';
import { createDevelopmentTdxPki } from '../../../../src/simulator/tdx/tdx-pki.ts';
import type { Site } from './site.ts';

export const ENCLAVE = 'd4'.repeat(20);

const clock = (): number => Date.now() / 1000;
const keyIn = (pem: string): Buffer => new X509Certificate(pem).publicKey.export({ type: 'spki', format: 'der' });

export class Enclave {
  /** It stands for both the compose hash and the OS image. */
  readonly imageHash: string;
  /** The CA keys of the roots that have certified its key. */
  readonly certifiers = new Set<string>();
  hasLeaked = false;
  readonly #key = randomP256Key(randomBytes);
  readonly #site: Site;
  readonly #options: Omit<KmsClientOptions, 'url'>;

  /** It pins the current root. Its client has the options that the agent's has. */
  constructor(site: Site) {
    const { seed, image } = site.workspace;
    const [pcrs, rootPem] = [developmentPcrs(image), readFileSync(site.path('kms-ca.pem'), 'utf8')];
    const collateral = createDevelopmentCollateral(createDevelopmentTdxPki(seed), { now: clock() });
    this.imageHash = hex(sha256(Buffer.concat(pcrs)));
    this.#site = site;
    this.#options = {
      evidence: createDevelopmentNitro({ seed, clock, pcrs, appId: Buffer.from(ENCLAVE, 'hex') }),
      verifier: createAttestationVerifier({
        roots: developmentRoots(seed),
        collateral: { getCollateral: async () => collateral },
        clock,
      }),
      appraisal: STRICT_POLICY,
      rootPem,
      rootSpki: keyIn(rootPem),
      insecureAllowUnattestedKms: false,
      bindSession: false,
      clock,
      random: randomBytes,
    };
  }

  /** Asks every listed replica to certify its key. @throws unless each does so or refuses */
  async renew(): Promise<void> {
    const { state, network, trace } = this.#site;
    const { csr, signature } = await attestedCsr({
      key: this.#key,
      attest: () => this.#options.evidence.attest(certificateReportData(this.#key.spki)),
      subject: '',
      altNames: [],
      serverAuth: true,
      clientAuth: false,
      embedQuote: false,
      embedAppInfo: false,
      notBefore: null,
      notAfter: null,
    });
    for (const name of state.listed) {
      const kms = createKmsClient({ ...this.#options, url: `https://localhost:${await network.address(name, 'url')}` });
      try {
        this.certifiers.add(hex(keyIn(String((await kms.signCert(csr, signature, '')).certificateChain.at(-1)))));
      } catch (error) {
        if (
          !(error instanceof KmsClientError) ||
          !['UNAUTHORIZED', 'MEASUREMENT_NOT_FOUND'].includes(String(error.kmsCode))
        )
          throw error;
        trace.push(`    ${name} refuses the enclave: ${error.message}`);
      }
    }
  }
}
