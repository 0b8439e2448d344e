import { describe, expect, it } from 'vitest';
import { Worker } from '../../gen/dstack/guestagent/v1/worker_pb.ts';
import { unattested } from '../../src/http/caller/caller.ts';
import { anonymous, attested, notServed, rpcs, type Rpcs } from '../../src/http/rpcs.ts';
import type { CallContext } from '../../src/http/method.ts';

type WorkerRows = Rpcs<typeof Worker>;

describe('the rows of a service', () => {
  it('do not compile when one is missing; nobody is served the method then', () => {
    // @ts-expect-error: Info has no row
    const rows: WorkerRows = { version: anonymous(() => ({ version: '1' })), getAttestationForAppKey: notServed };
    const { bindings, access } = rpcs(Worker, rows, []);
    expect(bindings.map(({ method }) => method.name)).toEqual(['Version']);
    expect([...access.keys()]).toEqual(['dstack.guestagent.v1.Worker/Version']);
  });

  it('know the messages of their methods', () => {
    const rows: WorkerRows = {
      info: notServed,
      // @ts-expect-error: the version is text
      version: anonymous(() => ({ version: 1 })),
      // @ts-expect-error: the request has an algorithm and no path
      getAttestationForAppKey: anonymous(({ path }) => ({ quote: path })),
      getEvidence: notServed,
    };
    expect(rpcs(Worker, rows, []).bindings).toHaveLength(2);
  });

  it('run no handler for attested callers without evidence, whatever the access table let through', () => {
    const { handler } = attested('No attestation provided', () => expect.unreachable());
    const call = { caller: unattested({ kind: 'tcp', address: '192.0.2.1', port: 1 }) } as CallContext;
    const refused = expect.objectContaining({ code: 'UNAUTHORIZED', message: 'No attestation provided' });
    expect(() => handler({} as never, call)).toThrow(refused);
  });
});
