// Under the server CA, plain TLS clients accept the KMS and no application. test/interop/generated-clients has the other languages.
import { execFile } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { promisify } from 'node:util';
import { afterEach, expect, it } from 'vitest';
import { DstackClient } from '../../../sdk/typescript/src/index.ts';
import { printServerCa } from '../../../src/cli/kms/server-ca.ts';
import { verifiedServerCa } from '../../../src/lib/x509/server-ca.ts';
import type { CommandIo } from '../../../src/cli/command-io.ts';
import { impostor, kmsWithAgent, LATER_NAME } from '../../support/kms/later-replica.ts';
import { Replica } from '../../support/kms/replica.ts';
import { stopAll } from '../../support/kms/replicas.ts';
import { requireProgram } from '../../support/require-program.ts';
import { TlsClient } from '../../support/tls-client.ts';

afterEach(stopAll);

const serverCaOf = async (kms: Replica, rootCa: string): Promise<string> =>
  `${(await printServerCa({ kmsUrl: kms.url, rootCa }, {} as CommandIo)).text.join('\n')}\n`;

it('curl accepts a later replica and refuses a tenant of its name, also with a file from before two rotations', async () => {
  const { first, joinLater, tenant, client } = await kmsWithAgent();
  const later = await joinLater();
  const [identity, posing] = [await client(), await impostor(await tenant())];
  const curl = (ca: string, address: string): Promise<string> => {
    writeFileSync(first.path('ca.pem'), ca);
    const args = ['-sS', '--noproxy', '*', '--cacert', first.path('ca.pem'), `https://${address}/prpc/GetMeta?json`];
    return promisify(execFile)('curl', args).then(
      ({ stdout }) => stdout,
      ({ stderr }: { stderr: string }) => stderr,
    );
  };
  const serverCa = String(identity.kms_server_ca);
  expect(await serverCaOf(first, (await first.newest()).ca_pubkey)).toBe(serverCa);
  expect(await curl(String(identity.certificate_chain.at(-1)), posing.address)).toContain('"key"');
  expect(await curl(serverCa, posing.address)).toContain('path length constraint exceeded');
  expect(await curl(serverCa, `${LATER_NAME}:${later.port}`)).toContain('"ca_cert"');

  await first.rotate();
  await first.rotate();
  const latest = await joinLater();
  expect(await curl(serverCa, `${LATER_NAME}:${latest.port}`)).toContain('"root_epoch":2');
  const renewed = String((await client()).kms_server_ca);
  expect(await curl(renewed, `${LATER_NAME}:${latest.port}`)).toContain('"root_epoch":2');
  const anybody = new TlsClient(first.port);
  const links = (await anybody.call('GetTempCaCert').finally(() => anybody.close())).json()['root_links'] as string[];
  const { key, certificate_chain: chain } = await tenant();
  const linked = await impostor({ key, certificate_chain: [...chain.slice(0, 2), ...links] });
  for (const ca of [serverCa, renewed])
    expect(await curl(ca, linked.address)).toContain('path length constraint exceeded');
}, 180_000);

it("a server CA has the root's key and no room for an application's CA, and nothing else passes for one", async () => {
  const kms = await Replica.bootstrap([]);
  const root = readFileSync(`${kms.workspace.keys}/root-ca.crt`, 'utf8');
  const serverCa = await serverCaOf(kms, (await kms.newest()).ca_pubkey);
  expect(new X509Certificate(serverCa).verify(new X509Certificate(root).publicKey)).toBe(true);
  expect(verifiedServerCa(serverCa, root)).toBe(serverCa);
  expect(verifiedServerCa(serverCa, readFileSync(`${kms.workspace.keys}/tmp-ca.crt`, 'utf8'))).toBeNull();
  for (const other of [root, '', 'no certificate']) expect(verifiedServerCa(other, root)).toBeNull();
  expect(verifiedServerCa(serverCa + root, root) ?? serverCa).toBe(serverCa);
});

it('the SDKs for TypeScript and Python pass the server CA on', async (context) => {
  const { socket, client } = await kmsWithAgent();
  const { kms_server_ca: serverCa } = await client();
  expect(serverCa).toContain('BEGIN CERTIFICATE');
  const wanted = { usageRaTls: true, usageClientAuth: true, usageServerAuth: false };
  expect((await new DstackClient(socket).getTlsKey(wanted)).kms_server_ca).toBe(serverCa);
  requireProgram(context, 'python3');
  const script = `import sys, dstack
key = dstack.DstackClient(sys.argv[1]).get_tls_key(usage_ra_tls=True, usage_client_auth=True, usage_server_auth=False)
print(key.kms_server_ca, end="")`;
  const cwd = new URL('../../../sdk/python', import.meta.url);
  expect((await promisify(execFile)('python3', ['-c', script, socket], { cwd })).stdout).toBe(serverCa);
});
