import { type GpuServices, publishedBody } from '../../../src/attestation/gpu/published.ts';
import type { GpuQuestion } from '../../../src/attestation/gpu/options.ts';
import { recordedGpuAnswer } from '../../../src/attestation/gpu/recorded-answers.ts';
import { verifyGpus } from '../../../src/attestation/gpu/verify.ts';
import { recordingJson } from '../../../src/attestation/recording.ts';
import { type FakeServer, startFakeServer } from '../http-fake.ts';
import type { SampleGpu } from './sample-gpu.ts';

/** Everything that a verdict on a GPU asks for and gets. */
export function publishedAbout(gpu: SampleGpu): readonly (readonly [GpuQuestion, Uint8Array])[] {
  const asked: (readonly [GpuQuestion, Uint8Array])[] = [];
  verifyGpus([gpu.evidence], {
    now: gpu.at,
    nonce: gpu.nonce,
    roots: gpu.roots,
    answer(question) {
      const answer = gpu.answer(question);
      if (answer !== null) asked.push([question, answer]);
      return answer;
    },
  });
  return asked;
}

/** NVIDIA's answers about a GPU as a recording. */
export function nvidiaRecording(gpu: SampleGpu): string {
  return recordingJson(publishedAbout(gpu).map(([question, answer]) => recordedGpuAnswer(question, answer)));
}

/** A server that answers as NVIDIA's do. */
export async function startNvidiaServices(
  known: ReturnType<typeof publishedAbout>,
): Promise<{ readonly server: FakeServer; readonly services: GpuServices }> {
  const server = await startFakeServer();
  server.respond = ({ method, url = '', headers }, response, body) => {
    const isOcsp = method === 'POST' && headers['content-type'] === 'application/ocsp-request' && url === '/ocsp';
    const found = known.find(([{ key, request }]) =>
      isOcsp ? request !== null && Buffer.from(request).toString('utf8') === body : url === `/v1/rim/${key}`,
    );
    if (found === undefined) response.writeHead(404).end();
    else response.writeHead(200).end(publishedBody(...found));
  };
  return { server, services: { rimUrl: `${server.url}/v1/rim`, ocspUrl: `${server.url}/ocsp` } };
}
