// What Intel, Google and AMD sign, and what the KMS signs for itself. The KMS's clock moves past each end.
import { renameSync, writeFileSync } from 'node:fs';
import { AsnConvert } from '@peculiar/asn1-schema';
import * as asn1 from '@peculiar/asn1-x509';
import { chooseKmsEvidence } from '../../../src/app/kms/evidence.ts';
import type { EvidenceSource } from '../../../src/attestation/evidence/evidence-source.ts';
import { type RecordedAnswer, recordingJson } from '../../../src/attestation/recording.ts';
import { SILENT } from '../../../src/lib/log/log.ts';
import { certificatePem, parsePemChain } from '../../../src/lib/x509/pem.ts';
import { crlDistributionPoint } from '../../../src/lib/x509/standard-extensions.ts';
import { developmentCertificate, developmentCrl } from '../../../src/simulator/development-certificate.ts';
import { type SeededKey, seededKey } from '../../../src/simulator/seeded-keys.ts';
import { createDevelopmentSnpPki } from '../../../src/simulator/snp/snp-pki.ts';
import { createDevelopmentCollateralGetter } from '../../../src/simulator/tdx/tdx-collateral.ts';
import { createDevelopmentTdxPki, pckCrl } from '../../../src/simulator/tdx/tdx-pki.ts';
import { createDevelopmentTpmPki } from '../../../src/simulator/tpm/tpm-pki.ts';
import { vendorAnswers } from '../../../src/simulator/vendor-answers.ts';
import { everyPlatform, machineNamed } from '../any-platform.ts';
import { bitString, sequence } from '../der.ts';
import { attestedClient, configOf, NOW, SEED, testApp } from '../development-kms.ts';
import { Replica, type ReplicaOptions } from '../kms/replica.ts';
import { DAY, HOUR, type Row, type Scene } from './scene.ts';

export const END = NOW + 2 * HOUR;
export const APP = testApp('outlasts its collateral');
type Answers = readonly RecordedAnswer[];

export async function keyFor({ port }: Replica, machine: EvidenceSource): Promise<unknown> {
  const client = await attestedClient(port, machine);
  const answer = (await client.call('GetKey', { name: 'a' }).finally(() => client.close())).json();
  if (answer['key'] === undefined) throw new Error(JSON.stringify(answer));
  return answer['key'];
}

/** Not started. Its policy allows everybody, and it needs AMD's list. */
export function vendorKms(options: Pick<ReplicaOptions, 'port'> = {}) {
  const time = { now: NOW };
  const logged: object[] = [];
  const keep = (fields: object): void => void logged.push(fields);
  const kms = new Replica({
    ...options,
    overrides: { clock: () => time.now, log: { ...SILENT, warn: keep, error: keep } },
  });
  kms.core = { ...everyPlatform(kms.workspace), auth_api: { type: 'dev' } };
  return { kms, time, logged };
}

export function redated(der: Uint8Array, issuer: Pick<SeededKey, 'sign'>, end: number): Uint8Array {
  const { tbsCertificate, signatureAlgorithm } = AsnConvert.parse(der, asn1.Certificate);
  tbsCertificate.validity.notAfter = new asn1.Time(new Date(end * 1000));
  const tbs = new Uint8Array(AsnConvert.serialize(tbsCertificate));
  return sequence(tbs, new Uint8Array(AsnConvert.serialize(signatureAlgorithm)), bitString(issuer.sign(tbs, 'der')));
}

export const changed = (answers: Answers, url: RegExp, change: (body: Uint8Array) => Uint8Array): Answers =>
  answers.map((one) => (url.test(one.url) ? { ...one, body: change(one.body) } : one));

/** A list of seven days, as Google's. */
export const week = (end: number) => ({ thisUpdate: end + 1 - 7 * DAY, nextUpdate: end + 1 });
const ARK = { commonName: 'Development ARK-Genoa', key: seededKey(SEED, 'p384', 'snp-ark:Genoa') };
export const ASK = { commonName: 'Development SEV-Genoa', key: seededKey(SEED, 'p384', 'snp-above-vcek:Genoa') };
const AMD_LIST = 'http://kds.development.invalid/vcek/v1/Genoa/crl';
const LISTED_ASK = developmentCertificate(
  { ...ASK, serial: 1, isCa: true, extensions: [crlDistributionPoint(AMD_LIST)] },
  ARK,
);

/** Every vendor's answers. Google's and AMD's lists end at the given times. */
export function answersOf({ intel = NOW, google = NOW + 7 * DAY - 1, amd = NOW + 7 * DAY - 1 } = {}): Answers {
  const { published } = createDevelopmentTpmPki(SEED, { crlWindow: week(google) });
  const all = vendorAnswers(SEED, { now: intel }).map((one) => ({ ...one, body: published.get(one.url) ?? one.body }));
  const listed = changed(all, /cert_chain$/, () => Buffer.from(certificatePem(LISTED_ASK)));
  const ofGenoa = listed.filter(({ url }) => !/(Milan|Turin)\/crl$/.test(url));
  return changed(ofGenoa, /Genoa\/crl$/, () => developmentCrl(ARK, [], week(amd)));
}

const COLLATERAL = 'collateral has ended, so machines of its kind are refused';

async function inFile(
  name: string,
  platform: 'tdx' | 'gcp-tdx' | 'sev-snp',
  ending: Answers,
  more = {},
): Promise<Scene> {
  const { kms, time, logged } = vendorKms();
  const write = (answers: Answers): void => {
    writeFileSync(kms.path('next.json'), recordingJson(answers));
    renameSync(kms.path('next.json'), kms.path('collateral.json'));
  };
  write(ending);
  kms.core['attestation'] = { ...(kms.workspace.core['attestation'] as object), ...more };
  await kms.start();
  return {
    kms,
    // Callers are not told why collateral cannot be had.
    key: () =>
      keyFor(kms, machineNamed(platform, APP)).catch((error: Error) =>
        Promise.reject(new Error(error.message + JSON.stringify(logged.at(-1)))),
      ),
    before: new RegExp(`^warning collateral ends soon: ${name}.* ends at`),
    after: new RegExp(`^warning ${COLLATERAL}.*: ${name}.* ended at`),
    refusal: /expired|older than the configured|revocation list/,
    end: () => (time.now = END + 1),
    renew: () => write(answersOf({ intel: END })),
  };
}

type Platform = Awaited<ReturnType<EvidenceSource['attest']>>['platform'];

async function inEvidence(
  name: 'tdx' | 'gcp-tdx' | 'sev-snp',
  dated: (platform: Platform, end: number) => object,
): Promise<Scene> {
  const scene = await inFile('', name, answersOf());
  const machine = machineNamed(name, APP);
  let end = END;
  const attest: EvidenceSource['attest'] = async (...request) => {
    const made = await machine.attest(...request);
    return { ...made, platform: { ...made.platform, ...dated(made.platform, end) } };
  };
  return {
    ...scene,
    key: () => keyFor(scene.kms, { ...machine, attest }),
    before: /^warning the vendor's certificate of a machine ends soon: .*\(device [0-9a-f]+\) ends at/,
    after: /^warning the vendor's certificate of a machine has ended/,
    refusal: /certificate has expired/,
    renew: () => (end += 365 * DAY),
  };
}

/** No signature of a quote covers its PCK chain. */
function withPck(quote: Uint8Array, end: number): Uint8Array {
  const { pckChainPem, pckCaChainPem, keys } = createDevelopmentTdxPki(SEED);
  const pem = certificatePem(redated(parsePemChain(pckChainPem, 3)[0], keys.pckCa, end)) + pckCaChainPem;
  const bytes = Buffer.from(quote);
  bytes.write(pem.padEnd(pckChainPem.length, '\n'), bytes.indexOf(pckChainPem));
  return bytes;
}

async function ofKms(): Promise<Scene> {
  const { kms, time } = vendorKms();
  const clock = (): number => time.now;
  const device = await chooseKmsEvidence(configOf(kms.workspace).evidence, { clock, environment: {}, log: SILENT });
  let isBroken = false;
  kms.overrides = {
    clock,
    collateral: createDevelopmentCollateralGetter(createDevelopmentTdxPki(SEED), clock),
    evidence: { attest: (data) => (isBroken ? Promise.reject(new Error('no quote')) : device.attest(data)) },
  };
  await kms.start();
  const key = await keyFor(kms, machineNamed('tdx', APP));
  [isBroken, time.now] = [true, NOW + 3640 * DAY];
  return {
    kms,
    // A caller's certificate from the temporary CA would have ended too.
    key: async () => (isBroken ? key : keyFor(kms, machineNamed('tdx', APP))),
    before: /^warning a certificate ends soon/,
    after: /^failed a certificate has ended/,
    refusal: null,
    end: () => (time.now += 11 * DAY),
    renew: () => ([isBroken, time.now] = [false, time.now + 60]),
  };
}

export const tpmKey = (label: string): SeededKey => seededKey(SEED, 'p256', label);
const INTEL = "Intel's collateral";
const hourOf = (seconds: number): number => Math.floor(seconds / HOUR) * HOUR;

export const VENDOR_ROWS: readonly Row[] = [
  ['intel-collateral', 'the documents', () => inFile(INTEL, 'tdx', answersOf({ intel: END - 30 * DAY }))],
  [
    'intel-collateral',
    'a revocation list',
    () =>
      inFile(
        INTEL,
        'tdx',
        changed(answersOf(), /pckcrl/, () =>
          pckCrl(createDevelopmentTdxPki(SEED), null, { thisUpdate: Date.UTC(2020, 0, 1) / 1000, nextUpdate: END }),
        ),
      ),
  ],
  [
    'intel-collateral',
    'its greatest age',
    () => inFile(INTEL, 'tdx', answersOf({ intel: hourOf(END) - DAY }), { collateral_max_age: 2 * DAY }),
  ],
  ['google-list', 'in a file', () => inFile("Google's revocation list", 'gcp-tdx', answersOf({ google: END }))],
  [
    'google-ca',
    'in a file',
    () =>
      inFile(
        "Google's intermediate CA",
        'gcp-tdx',
        changed(answersOf(), /intermediate\.der$/, (der) => redated(der, tpmKey('tpm-root'), END)),
      ),
  ],
  ['amd-list', 'in a file', () => inFile("AMD's revocation list", 'sev-snp', answersOf({ amd: END }))],
  [
    'amd-certificate',
    "a chip's",
    () =>
      inFile(
        "AMD's certificate",
        'sev-snp',
        changed(answersOf(), /blSPL/, (der) => redated(der, ASK.key, END)),
      ),
  ],
  [
    'machine-certificate',
    'PCK',
    () => inEvidence('tdx', (one, end) => ('quote' in one ? { quote: withPck(one.quote, end) } : {})),
  ],
  [
    'machine-certificate',
    'vTPM',
    () =>
      inEvidence('gcp-tdx', (one, end) =>
        'tpmQuote' in one
          ? { tpmQuote: { ...one.tpmQuote, akCert: redated(one.tpmQuote.akCert, tpmKey('tpm-intermediate'), end) } }
          : {},
      ),
  ],
  [
    'machine-certificate',
    'SEV-SNP',
    () =>
      inEvidence('sev-snp', (_, end) => ({
        certChain: [LISTED_ASK, redated(createDevelopmentSnpPki(SEED).leaf, ASK.key, end)],
      })),
  ],
  ['kms-certificate', 'whose renewal fails', ofKms],
];
