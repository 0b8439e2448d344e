// The image of deploy/nitro on Linux's own drivers for the NSM and for vsock: docs/design/testing.md, "The emulated enclave".
import { execFileSync } from 'node:child_process';
import { createHash, randomBytes, X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:tls';
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { parseNsmDocument } from '../../../src/attestation/nitro/document.ts';
import { decodeAttestation } from '../../../src/attestation/wire/decode.ts';
import { ChallengeTree, SITE_MARK, siteReportData } from '../../../src/lib/crypto/site-statement.ts';
import { hex } from '../../../src/lib/encoding/hex.ts';
import { parseCertificate } from '../../../src/lib/x509/certificate.ts';
import { parsePemChain } from '../../../src/lib/x509/pem.ts';
import { DSTACK } from '../../support/bin/command.ts';
import { tlsClient, ownKeys, site, trustInSimulatedKms } from '../../support/enclave/applications.ts';
import { enclaveImage, parentImage } from '../../support/enclave/images.ts';
import { Instance, type VirtualMachine } from '../../support/enclave/virtual-machine.ts';
import type { KmsProcess } from '../../support/kms-process.ts';
import { Replica, STANDALONE, stopAll, stops } from '../../support/kms/replica.ts';
import { SITE_TLS } from '../../support/machine/machine.ts';
import { blocksOf, examplesOf } from '../../support/page.ts';
import { TlsClient } from '../../support/tls-client.ts';

const CIDS = { asking: 16, withKeys: 17 } as const;
const APP_ID = hex(randomBytes(20));
const IDENTITY = { id: `enc-${hex(randomBytes(8))}`, parentId: `i-${hex(randomBytes(8))}` } as const;
/** The Containerfile's `CMD` runs this in place of an application. */
const APPLICATION = /^sleep 3600$/m;
const UNSIGNED = 'the document is not signed with ES384';
const SERVING = '"msg":"serving"';
const GET_ATTESTATION =
  'curl -s --unix-socket /var/run/dstack.sock "http://localhost/GetAttestation?user_data=0x1234deadbeef"';

const dstack = (...args: string[]): string => execFileSync(process.execPath, [DSTACK, ...args], { encoding: 'utf8' });
const measure = (image: string): Readonly<Record<'pcr0' | 'pcr1' | 'pcr2' | 'os_image_hash', string>> =>
  JSON.parse(dstack('get-keys', '--show-mrs', image));

const instance = new Instance();
let kms: Replica;
let kmsProcess: KmsProcess;
let parent: VirtualMachine;
let placeholders: Readonly<Record<string, string>>;

beforeAll(async () => {
  const onboard = { ...STANDALONE.onboard, auto_bootstrap_domain: 'kms.example.com' };
  kms = new Replica({ core: { ...STANDALONE, onboard }, port: 12_001, endsWith: stops });
  kms.policy = '{}';
  kmsProcess = await kms.spawn();
  const client = new TlsClient(kms.port);
  const [root = new Uint8Array()] = parsePemChain(String((await client.call('GetTempCaCert')).json()['ca_cert']), 1);
  client.close();
  placeholders = {
    'host of the KMS': 'kms.example.com',
    'root public key': hex(parseCertificate(root).spki),
    'application id': APP_ID,
  };

  await instance.start(Object.values(CIDS));
  const relay = ['relay', '--allow', 'kms.example.com:12001', '--allow', 'data.example.com:7'];
  parent = instance.bootParent(parentImage(relay, { '/etc/hosts': '10.0.2.2 kms.example.com data.example.com\n' }));
  await parent.shows(SERVING);
});

afterAll(async () => {
  instance.stop();
  await stopAll();
});

describe('an enclave that asks a KMS', () => {
  let enclave: VirtualMachine;

  beforeAll(async () => {
    const image = enclaveImage(placeholders, trustInSimulatedKms(kms.workspace));
    // The policy is no reason to refuse.
    const hash = measure(image).os_image_hash;
    const version = ['--app-id', APP_ID, '--compose-hash', hash, '--os-image', hash];
    dstack('policy', 'allow', '--policy', kms.workspace.policyFile, ...version);
    enclave = instance.bootEnclave(CIDS.asking, image, IDENTITY);
    await enclave.shows(UNSIGNED);
    return () => enclave.stop();
  });

  test('reaches it through the relay, and is refused for its unsigned document', () => {
    expect(parent.output).toContain('"destination":"kms.example.com:12001","msg":"tunnel opened"');
    expect(kmsProcess.log).toContainEqual(
      expect.objectContaining({
        code: 'UNAUTHORIZED',
        reason: 'NSM_ALGORITHM_UNSUPPORTED',
        error: expect.stringContaining(UNSIGNED),
      }),
    );
  });

  test('tells applications the reason', async () => {
    const answer = await enclave.run(GET_ATTESTATION);
    expect(JSON.parse(answer)).toMatchObject({
      code: 'NOT_READY',
      kms_code: 'UNAUTHORIZED',
      error: expect.stringContaining(UNSIGNED),
    });
  });

  test('holds its application back', async () => {
    // `start` asks the agent for `Info` until that succeeds.
    await enclave.until(
      'three refusals of Info',
      () => (enclave.output.match(/\/Info".*"NOT_READY"/g) ?? []).length >= 3,
    );
    const processes = await enclave.run('ps -o args');
    expect(processes).toContain('/usr/bin/start-with-agent');
    expect(processes).not.toMatch(APPLICATION);
  });
});

describe('an enclave that has keys', () => {
  let image: string;
  let enclave: VirtualMachine;

  beforeAll(async () => {
    image = enclaveImage(placeholders, { ...ownKeys(), ...tlsClient(), ...site() });
    enclave = instance.bootEnclave(CIDS.withKeys, image, IDENTITY);
    await enclave.shows(SERVING);
  });

  function expectOwnDocument(base64: string, userData: string): void {
    const document = parseNsmDocument(Buffer.from(base64, 'base64'));
    const { pcr0, pcr1, pcr2 } = measure(image);
    const pcr4 = createHash('sha384').update(Buffer.alloc(48)).update(IDENTITY.parentId).digest('hex');
    const pcrs = [0, 1, 2, 4].map((index) => hex(document.pcrs.get(index) ?? new Uint8Array()));
    expect(pcrs).toEqual([pcr0, pcr1, pcr2, pcr4]);
    expect(document.moduleId).toBe(IDENTITY.id);
    expect(hex(document.userData ?? new Uint8Array())).toBe(userData);
  }

  test('starts its application', async () => {
    await expect.poll(() => enclave.run('ps -o args'), { timeout: 120_000, interval: 1000 }).toMatch(APPLICATION);
  });

  test("answers GetAttestation with a document of the kernel's driver, which has the measurements of the image", async () => {
    const interrupts = async (): Promise<number> =>
      Number(
        await enclave.run(
          `grep -w $(ls /sys/bus/virtio/drivers/nsm | grep virtio) /proc/interrupts | awk '{ print $2 }'`,
        ),
      );
    const before = await interrupts();
    const { document } = JSON.parse(await enclave.run(GET_ATTESTATION)) as { document: string };
    expect(await interrupts(), "interrupts of the driver's device").toBeGreaterThan(before);
    expectOwnDocument(document, '1234deadbeef');
  });

  test('answers a verifier on its public listener, from the parent over vsock', async () => {
    const challenge = randomBytes(32);
    const request = `GET /attestation?challenge=${hex(challenge)} HTTP/1.0\\r\\n\\r\\n`;
    const answer = await parent.run(
      `printf '${request}' | socat -t 0 STDIO,ignoreeof VSOCK-CONNECT:${enclave.cid}:8090`,
    );
    const [head, body = ''] = answer.split('\r\n\r\n');
    expect(head).toMatch(/^HTTP\/1.1 200 /);
    const reportData = createHash('sha512').update('dstack-challenge:').update(challenge).digest('hex');
    expectOwnDocument((JSON.parse(body) as { document: string }).document, reportData);
  });

  // No verdict can pass, because QEMU signs no document. test/docs/nitro-site.test.ts has the verdicts.
  test("serves a site through its parent, with a document that names the connection's key", async () => {
    // The test's images cannot install packages, so the site gets the tools of `init` and the agent's Node.
    await enclave.run('mkdir /rootfs/tools && cp -a /bin /lib /rootfs/tools/');
    const variables = 'PATH=/usr/bin:/usr/lib/dstack:/tools/bin OPENSSL_CONF=/dev/null';
    await enclave.run(`setsid chroot /rootfs /usr/bin/env ${variables} bash /app/start-site >/dev/console 2>&1 &`);

    const commands = blocksOf('docs/guides/aws.md', 'A site in a Nitro Enclave', 'NitroTPM').flatMap(examplesOf);
    const shown = (start: string): string =>
      commands.find(({ command }) => command.startsWith(start))?.command ?? expect.fail(`no command ${start}`);
    await parent.run('mkdir -p /etc && echo 127.0.0.1 app.example.com >/etc/hosts');
    await parent.run(`setsid ${shown('socat').replace(':16:', `:${enclave.cid}:`)} >/dev/null 2>&1 &`);
    const hello = 'hello from inside the enclave\n';
    await expect.poll(() => parent.run(shown('curl')), { timeout: 180_000 }).toBe(hello);

    const challenge = Buffer.concat([SITE_MARK, randomBytes(24)]);
    const curl = (words: string): Promise<string> => parent.run(`curl -fsS --insecure ${words}`);
    const answer = await curl(`-w '\\n%{certs}' https://app.example.com/attestation?challenge=${hex(challenge)}`);
    const spki = new X509Certificate(answer.slice(answer.indexOf('-----BEGIN'))).publicKey.export({
      type: 'spki',
      format: 'der',
    });
    const key = createHash('sha256').update(spki).digest();
    const { attestation } = JSON.parse(answer.slice(0, answer.indexOf('\n'))) as { attestation: string };
    const { platform } = decodeAttestation(Buffer.from(attestation, 'hex'));
    if (platform.kind !== 'nitro-enclave') return expect.fail(`evidence of ${platform.kind}`);
    const statement = siteReportData([key], new ChallengeTree([challenge]).root);
    expectOwnDocument(Buffer.from(platform.nsmQuote).toString('base64'), hex(statement));
    expect(await curl(`--pinnedpubkey sha256//${key.toString('base64')} https://app.example.com/`)).toBe(hello);
  });

  // A packet of vsock has at most 64 KiB, and 256 KiB may be under way.
  test('sends and receives 2 MiB over TLS through the relay', async () => {
    const answer = randomBytes(2 << 20);
    const received = createHash('sha256');
    const identity = { key: readFileSync(SITE_TLS.key), cert: readFileSync(SITE_TLS.cert) };
    const server = createServer({ ...identity, allowHalfOpen: true }, (socket) => {
      socket.on('data', (bytes) => received.update(bytes)).on('end', () => socket.end());
      socket.write(answer);
    }).listen(7, '127.0.0.1');
    onTestFinished(() => void server.close());
    await once(server, 'listening');

    const client = 'chroot /rootfs /usr/lib/dstack/node /tls-client.mts data.example.com 7 /site-ca.pem';
    await enclave.run(`cd /tmp && head -c ${answer.length} /dev/urandom >sent && ${client} <sent >got`);
    const sums = [`${received.digest('hex')}  sent`, `${createHash('sha256').update(answer).digest('hex')}  got`];
    expect(await enclave.run('cd /tmp && sha256sum sent got')).toBe(`${sums.join('\n')}\n`);
  });
});
