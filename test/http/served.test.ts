import { expect, it, onTestFinished } from 'vitest';
import { Admin } from '../../gen/dstack/kms/v1/admin_pb.ts';
import { KMS } from '../../gen/dstack/kms/v1/kms_pb.ts';
import { Onboard } from '../../gen/dstack/kms/v1/onboard_pb.ts';
import { Health } from '../../gen/grpc/health/v1/health_pb.ts';
import { MAX_SENT_BOOT_RECORD } from '../../src/attestation/gpu/boot-record.ts';
import { accessOf, ANONYMOUS } from '../../src/http/access.ts';
import { evidenceOf } from '../../src/http/call.ts';
import type { HandlerOptions } from '../../src/http/handler-options.ts';
import { listenTcp } from '../../src/http/listen/tcp.ts';
import { procedureName, rulesOf } from '../../src/http/method.ts';
import { bindMethod } from '../support/http/bindings.ts';
import { serve } from '../../src/http/served.ts';
import { MAX_BACKUP_BYTES } from '../../src/kms/backup/backup-file.ts';
import { handlerOf, post, raw } from '../support/http/fixture.ts';
import { todaysProtos } from '../support/released-protos.ts';

async function call(options: Partial<HandlerOptions>, path: string) {
  const listener = await listenTcp({ host: '127.0.0.1', port: 0 }, { handler: handlerOf({ prpc: [], ...options }) });
  onTestFinished(() => listener.stop(0));
  const { status, body } = await raw(listener, ...post(`/${path}`, '{}', 'Content-Type: application/json'));
  return [status, JSON.parse(body).message];
}

it('every method of our protos has an access rule, and its rules name only fields that exist', async () => {
  const methods = (await todaysProtos()).flatMap(({ services }) => services).flatMap((service) => service.methods);
  expect(methods).toContainEqual(expect.objectContaining({ name: 'GetAppKey' }));
  for (const method of methods) {
    const rules = rulesOf(method);
    expect(() => accessOf(method, rules)).not.toThrow();
    expect(
      method.input.fields.map(({ name }) => name),
      method.name,
    ).toEqual(expect.arrayContaining([...rules.mainFields, ...rules.nameFields]));
    expect(['', ...method.output.fields.map(({ name }) => name)], method.name).toContain(rules.rawField);
  }
});

it('a method without an access rule stops the start', () => {
  const health = { check: () => ({}), list: () => ({}), watch: async function* () {} };
  expect(() => serve(Health, health)).toThrow('grpc.health.v1.Health/Check has no access rule');
});

it.each([
  ['admin', [200, undefined]],
  ['kms', [401, 'this is not an admin listener']],
] as const)('a method for administrators on the listener %s', async (listener, outcome) => {
  const { reload } = Admin.method;
  const access = new Map([[procedureName(reload), accessOf(reload, rulesOf(reload))]]);
  expect(await call({ listener, access, bindings: [bindMethod(reload, () => ({}))] }, procedureName(reload))).toEqual(
    outcome,
  );
});

it('a handler gets no evidence of an unattested caller, whatever the access table let through', async () => {
  const { getKmsKey } = KMS.method;
  const bindings = [bindMethod(getKmsKey, (_, context) => ({ tempCaKey: evidenceOf(context).variant }))];
  const access = new Map([[procedureName(getKmsKey), ANONYMOUS]]);
  expect(await call({ access, bindings }, procedureName(getKmsKey))).toEqual([401, 'No attestation provided']);
});

it.each([
  [
    'half a MiB of evidence in hex',
    [KMS.method.bindSession, Admin.method.bindSession, KMS.method.signCert],
    1024 * 1024 + 1,
  ],
  ['a vm_config that describes a whole image', [KMS.method.getKmsKey, Admin.method.getKmsKey], 256 * 1024],
  ['that and a boot record in hex', [KMS.method.getKey, KMS.method.getAppKey], 256 * 1024 + 2 * MAX_SENT_BOOT_RECORD],
  ['a backup', [Onboard.method.submitShare], MAX_BACKUP_BYTES],
  ['a backup as JSON text', [Admin.method.acknowledge], 2 * MAX_BACKUP_BYTES],
])('the limits in the protos have room for %s', (_, methods, bytes) => {
  for (const method of methods) expect(rulesOf(method).maxBody, method.name).toBeGreaterThanOrEqual(bytes);
});
