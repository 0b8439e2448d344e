import { execFileSync } from 'node:child_process';
import { createHash, X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { mkdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { type AddressInfo, connect } from 'node:net';
import { dirname, join } from 'node:path';
import { createServer } from 'node:tls';
import * as fc from 'fast-check';
import { describe, expect, it, onTestFinished, type TestContext } from 'vitest';
import { certificateKey } from '../../sdk/typescript/src/certificate-key.ts';
import { startMachine, verify } from '../support/cli/machines.ts';
import { requireProgram } from '../support/require-program.ts';
import {
  ENDPOINT_SDKS,
  type EndpointSdk,
  newSiteChallenge,
  startEndpoint,
  startHeldAgent,
  statementIn,
} from '../support/sdk/endpoints.ts';
import { scratchFolder } from '../support/sdk/svid-agent.ts';
import { rustProgram } from '../support/sdk/three-sdks.ts';
import { until } from '../support/sdk/tls-protocols.ts';

interface Certified {
  /** The private key, and then the certificate. */
  readonly both: string;
  readonly pem: string;
  readonly der: Buffer;
  readonly key: string;
}

const sha256 = (bytes: Uint8Array): string => createHash('sha256').update(bytes).digest('hex');
const LEAF = '-addext basicConstraints=CA:FALSE';
const made = new Map<string, Certified>();

/** OpenSSL makes it, once for each name. */
function certified(name: string, options = `-newkey ed25519 ${LEAF}`): Certified {
  const make = (): Certified => {
    const words = `req -x509 -config /dev/null -nodes -keyout - -subj /CN=${name} ${options}`.split(' ');
    const both = execFileSync('openssl', words, { stdio: 'pipe' }).toString();
    const { raw: der, publicKey } = new X509Certificate(both);
    const spki = publicKey.export({ type: 'spki', format: 'der' });
    expect(der.includes(spki), name).toBe(true);
    return { both, pem: both.slice(both.indexOf('-----BEGIN CERT')), der, key: sha256(spki) };
  };
  if (!made.has(name)) made.set(name, make());
  return made.get(name) as Certified;
}

function write(folder: string, path: string, content: string | Uint8Array): string {
  mkdirSync(dirname(join(folder, path)), { recursive: true });
  writeFileSync(join(folder, path), content);
  return join(folder, path);
}

async function siteWith(context: TestContext, sdk: EndpointSdk, certificates: string[]) {
  const agent = await startHeldAgent();
  agent.release('always');
  const { ask, stderr } = await startEndpoint(context, sdk, agent.socket, { certificates });
  const keys = async (query = ''): Promise<string[]> => {
    const challenge = newSiteChallenge();
    const reply = await ask(`?challenge=${challenge}${query}`);
    expect(reply.json.attestation).toBe(statementIn(reply, challenge));
    return reply.json.site?.keys.toSorted() ?? [];
  };
  return { keys, stderr };
}

const keysOf = (...all: Certified[]): string[] => all.map(({ key }) => key).toSorted();

describe.each(ENDPOINT_SDKS)('the keys of the endpoint for %s', { timeout: 180_000 }, (sdk) => {
  it('are those of the first certificate of each file, in any form', async (context) => {
    requireProgram(context, 'openssl');
    const folder = scratchFolder();
    const ca = certified('ca', '-newkey ed25519 -addext basicConstraints=critical,CA:TRUE');
    const selfSigned = certified(
      'self',
      '-newkey ed25519 -addext basicConstraints=CA:TRUE -addext subjectAltName=DNS:a',
    );
    const rsa = certified('rsa', `-newkey rsa:2048 ${LEAF}`);
    const pss = certified('pss', `-newkey rsa-pss -pkeyopt rsa_keygen_bits:1024 ${LEAF}`);
    const ec = certified('ec', '-newkey ec -pkeyopt ec_paramgen_curve:P-384');
    const [edwards, other] = [certified('edwards'), certified('other')];
    const hasPem = `-newkey ed25519 -addext 1.2.3=DER:${Buffer.from(other.pem).toString('hex')}`;
    const nesting = certified('nesting', hasPem);
    // With other parameters than NULL, the SPKI has bytes that a library would not write.
    const odd = Buffer.from(rsa.der);
    const spki = odd.indexOf(Buffer.from('30820122300d06092a864886f70d0101010500', 'hex'));
    odd[spki + 17] = 0x04;
    const files = {
      chain: rsa.pem + other.pem + ca.pem,
      'with-key': pss.both,
      der: ec.der,
      windows: `\uFEFF0 s:CN = é\n${edwards.pem}`.replaceAll('\n', '\r\n'),
      twice: edwards.der,
      'ca-first': ca.pem + other.pem,
      'self-signed': selfSigned.pem,
      nesting: nesting.der,
      'cut-nesting': nesting.der.subarray(0, -1),
      'cut-first': other.pem.slice(0, 200) + other.pem,
      odd,
    };
    const named = Object.entries(files).map(([name, content]) => write(folder, name, content));
    const { keys } = await siteWith(context, sdk, named);
    const expected = [...keysOf(rsa, pss, ec, edwards, selfSigned, nesting), sha256(odd.subarray(spki, spki + 294))];
    expect(await keys(`&certificates=${write(folder, 'other.pem', other.pem)}`)).toEqual(expected.toSorted());
  });

  it('are found beside a thousand damaged files, alike in each SDK', async (context) => {
    requireProgram(context, 'openssl');
    const [folder, damaged, whole] = [scratchFolder(), certified('damaged'), certified('whole')];
    const spki = damaged.der.indexOf(Buffer.from('302a300506032b6570', 'hex'));
    const place = fc.nat(damaged.der.length - 1).filter((at) => at < spki || at >= spki + 44);
    const byte = fc.oneof(fc.constantFrom(0, 0x30, 0x7f, 0x80, 0x81, 0x83, 0x84, 0xa0, 0xa3, 0xff), fc.nat(255));
    const der = fc.array(fc.tuple(place, byte), { minLength: 1, maxLength: 3 }).map((changes) => {
      const bytes = Buffer.from(damaged.der);
      for (const [at, value] of changes) bytes[at] = value;
      return bytes;
    });
    const cut = (bytes: Buffer) => fc.nat(bytes.length).map((length) => bytes.subarray(0, length));
    const pem = fc
      .string({ unit: fc.constantFrom(...'A/=-\né'), maxLength: 9 })
      .map((body) => `-----BEGIN CERTIFICATE-----${body}-----END CERTIFICATE-----`);
    const file = fc.oneof({ arbitrary: der, weight: 4 }, cut(damaged.der), cut(Buffer.from(damaged.pem)), pem);
    const files = [...(await fc.sample(file, { seed: 93, numRuns: 1000 })), whole.pem];
    for (const [index, content] of files.entries()) write(folder, `${index}.pem`, content);
    // Damage can move another field into the key's place. No key has that hash.
    const expected = new Set(files.flatMap((content) => certificateKey(Buffer.from(content)) ?? []));
    const keys = await (await siteWith(context, sdk, [folder])).keys();
    expect(keys).toEqual([...expected].toSorted());
    expect(keys).toEqual(expect.arrayContaining(keysOf(damaged, whole)));
  });

  it('come from folders that appear later, and stay after a renewal', async (context) => {
    requireProgram(context, 'openssl');
    const folder = scratchFolder();
    const [first, renewed, linked, other] = [certified('1'), certified('2'), certified('3'), certified('other')];
    const { keys, stderr } = await siteWith(context, sdk, [join(folder, 'data'), join(folder, 'live')]);
    expect([await keys(), await keys()]).toEqual([[], []]);
    const caddy = 'data/caddy/certificates/an-issuer/example.com';
    write(folder, `${caddy}/example.com.crt`, first.pem);
    for (const path of [`${caddy}/example.com.key`, `${caddy}/too-deep/a.crt`]) write(folder, path, other.pem);
    write(folder, 'data/large.pem', '\n'.repeat(256 * 1024) + other.pem);
    execFileSync('mkfifo', [join(folder, 'data/pipe.pem')]);
    write(folder, 'live/example.com/README', '');
    symlinkSync(write(folder, 'archive/cert1.pem', linked.pem), join(folder, 'live/example.com/cert.pem'));
    symlinkSync('missing', join(folder, 'live/example.com/chain.pem'));
    symlinkSync('..', join(folder, 'live/example.com/circle'));
    expect(await keys()).toEqual(keysOf(first, linked));
    write(folder, `${caddy}/example.com.crt`, renewed.pem.slice(0, -30));
    expect(await keys()).toEqual(keysOf(first, linked));
    write(folder, `${caddy}/example.com.crt`, renewed.pem);
    rmSync(join(folder, 'archive'), { recursive: true });
    expect(await keys()).toEqual(keysOf(first, renewed, linked));
    expect(stderr().match(/data has no server's certificate/g)).toHaveLength(1);
  });

  it('are at most 32, whatever the files hold, and replaced ones leave first', async (context) => {
    requireProgram(context, 'openssl');
    const folder = scratchFolder();
    const { der, key } = certified('1');
    write(folder, 'old.pem', certified('2').pem);
    const { keys, stderr } = await siteWith(context, sdk, [folder]);
    rmSync(join(folder, 'old.pem'));
    // Each prefix of a certificate, and each byte of it changed.
    for (let at = 0; at < der.length; at++) {
      write(folder, `cut-${at}.crt`, der.subarray(0, at));
      write(folder, `changed-${at}.crt`, der.with(at, [0x00, 0x80, 0x83, 0xff][at % 4] ?? 0));
    }
    const listed = await keys();
    expect([listed.length, listed.includes(key), listed.includes(certified('2').key)]).toEqual([32, true, false]);
    for (let at = 0; at < 1024; at++) write(folder, `more/${at}`, '');
    expect(await keys()).toHaveLength(32);
    await until(() => /more than 32 keys[^]*more than 1024 files/.test(stderr()));
  });

  it('let `dstack verify` accept an ordinary certificate, and no other', async (context) => {
    requireProgram(context, 'openssl');
    const machine = await startMachine('tdx');
    const certificates = [write(scratchFolder(), 'site.pem', certified('1').pem)];
    const { port } = await startEndpoint(context, sdk, machine.agent.directory.dstackSock, { certificates });
    const verdictWith = async ({ both }: Certified): Promise<unknown> => {
      const server = createServer({ key: both, cert: both }, (outer) => {
        const inner = connect(port, '127.0.0.1');
        for (const socket of [outer, inner]) socket.on('error', () => undefined);
        outer.pipe(inner).pipe(outer);
      }).listen(0, '127.0.0.1');
      onTestFinished(() => void server.close());
      await once(server, 'listening');
      const { composeFile: compose, osImage } = machine;
      const options = { connection: true, accept: ['simulated'], compose, osImage, json: true };
      const { lines } = await verify(machine, `https://127.0.0.1:${(server.address() as AddressInfo).port}`, options);
      return JSON.parse(lines.join(''));
    };
    expect(await verdictWith(certified('1'))).toMatchObject({ accepted: true });
    expect(await verdictWith(certified('2'))).toMatchObject({ accepted: false, code: 'CONNECTION_NOT_ATTESTED' });
  });
});

it('Rust makes the statements of the vectors, and forgets a replaced key', { timeout: 180_000 }, async (context) => {
  requireProgram(context, 'openssl');
  const files = ['1', '2'].map((name) => write(scratchFolder(), name, certified(name).pem));
  expect(execFileSync(await rustProgram(context, 'endpoint-parts'), files).toString()).toMatch(/^[1-9]\d* vectors$/);
});
