import { describe, expect, it, vi } from 'vitest';
import { type Fetch, judgeEvidence, publicServices } from '../../src/attestation/index.ts';
import { parseRecording, targetOf } from '../../src/attestation/recording.ts';
import { evidenceIndex, evidenceRoots } from '../support/attestation/evidence-index.ts';
import { refusedWith } from '../support/refused-with.ts';
import { vector, vectorText } from '../support/vectors.ts';
import { ANYWHERE, OTHER_DEMANDS } from '../support/verifier/one-check.ts';

const recorded = parseRecording(vectorText('evidence/collateral.json'));
const roots = [evidenceRoots.tdx, evidenceRoots.gcpTpm];

/** Answers as the services did, and notes who was asked. */
function services(asked: string[] = []): Fetch {
  return async (url, { redirect, credentials }) => {
    asked.push(new URL(url).host);
    expect([redirect, credentials]).toEqual(['error', 'omit']);
    const answer = recorded.find((entry) => entry.url === url || entry.target === targetOf(url));
    const { status = 404, headers = {}, body = new Uint8Array() } = answer ?? {};
    return new Response(Uint8Array.from(body), { status, headers });
  };
}

const judge = (file: string, fetch: Fetch): ReturnType<typeof judgeEvidence> =>
  judgeEvidence(vector(`evidence/${file}`), {
    at: new Date(evidenceIndex.made_at * 1000),
    sources: publicServices(fetch, { certificateHosts: ['127.0.0.1:18088'] }),
    roots,
    accept: OTHER_DEMANDS,
    expected: ANYWHERE,
  });

describe('public services, asked with the fetch given', () => {
  // The vTPM of that recording is in no project.
  it.each([
    ['tdx.bin', undefined],
    ['gcp-tdx.bin', 'GCP_PROJECT_MISMATCH'],
  ])('verify %s', async (file, code) => {
    const asked: string[] = [];
    const { refusal, claims } = await judge(file, services(asked));
    expect([refusal?.code, claims.tcbStatus]).toEqual([code, 'UpToDate']);
    expect(asked.length).toBeGreaterThan(0);
  });

  const answer =
    (response: () => Response): Fetch =>
    async () =>
      response();
  it.each<[string, Fetch, string]>([
    ['are not reached', () => Promise.reject(new TypeError('Failed to fetch')), 'COLLATERAL_UNAVAILABLE'],
    ['refuse', answer(() => new Response('', { status: 403 })), 'COLLATERAL_UNAVAILABLE'],
    ['answer something else', answer(() => new Response('<html>')), 'COLLATERAL_ANSWER_INVALID'],
    [
      'answer without end',
      answer(() => new Response(new ReadableStream({ pull: (stream) => stream.enqueue(new Uint8Array(1 << 20)) }))),
      'COLLATERAL_ANSWER_INVALID',
    ],
  ])('that %s decide nothing', async (_, fetch, code) => {
    expect(await judge('tdx.bin', fetch)).toMatchObject({
      accepted: false,
      refusal: { name: 'CollateralError', code },
    });
  });

  it('are not asked at hosts that a certificate names and nobody configured', async () => {
    const asked: string[] = [];
    const sources = publicServices(services(asked));
    const evidence = vector('evidence/gcp-tdx.bin');
    const verdict = await judgeEvidence(evidence, { at: new Date(evidenceIndex.made_at * 1000), sources, roots });
    expect(verdict.refusal?.code).toBe('TPM_AK_URL_REFUSED');
    expect(new Set(asked)).toEqual(new Set(['pccs.phala.network']));
  });

  it('are not asked about a quote that nobody signed', async () => {
    const asked: string[] = [];
    expect(await judge('tdx-body-bit-flipped.bin', services(asked))).toMatchObject({
      refusal: { code: 'QUOTE_SIGNATURE_INVALID' },
    });
    expect(asked).toEqual([]);
  });
});

describe('a single lookup', () => {
  const url = 'http://certificates.invalid/list';

  it('sends nothing to a host that is not configured', async () => {
    const fetch = vi.fn<Fetch>();
    const { certificates } = publicServices(fetch, { certificateHosts: [] });
    await expect(certificates.fetch(url, 'certificate')).rejects.toEqual(
      refusedWith('COLLATERAL_UNAVAILABLE', 'a host that is not configured'),
    );
    expect(fetch).not.toHaveBeenCalled();
  });

  it('gives up at once when it is told to wait for too long', async () => {
    const fetch = vi.fn<Fetch>(async () => new Response('', { status: 429, headers: { 'retry-after': '31' } }));
    const { certificates } = publicServices(fetch, { certificateHosts: ['certificates.invalid'] });
    await expect(certificates.fetch(url, 'certificate')).rejects.toEqual(
      refusedWith('COLLATERAL_UNAVAILABLE', 'answered 429'),
    );
    expect(fetch).toHaveBeenCalledOnce();
  });

  it('sends a service key without the line end of its file', async () => {
    const fetch = vi.fn<Fetch>(async () => new Response('', { status: 404 }));
    const service = 'https://stand-in.nvidia.com';
    const { gpus } = publicServices(fetch, { gpus: { rimUrl: service, ocspUrl: service }, nvidiaServiceKey: 'a\r\n' });
    const verify = () => ({ issuedAt: 0, endsAt: 0 });
    await gpus.lookUp({ kind: 'reference', key: 'id', chain: [], request: null, verify }).catch(() => null);
    expect(fetch.mock.calls[0]?.[1]).toMatchObject({ headers: { authorization: 'Bearer a' } });
  });

  it('does not give fetch a service key that it would quote in an error', async () => {
    const fetch = vi.fn<Fetch>();
    const service = 'https://stand-in.nvidia.com';
    const { gpus } = publicServices(fetch, { gpus: { rimUrl: service, ocspUrl: service }, nvidiaServiceKey: 'a\nb' });
    const verify = () => ({ issuedAt: 0, endsAt: 0 });
    await expect(gpus.lookUp({ kind: 'reference', key: 'id', chain: [], request: null, verify })).rejects.toEqual(
      refusedWith('COLLATERAL_UNAVAILABLE', 'characters that no token has'),
    );
    expect(fetch).not.toHaveBeenCalled();
  });
});
