import { once } from 'node:events';
import { createServer } from 'node:http';
import { sparePort } from '../src/cli/dev/free-port.ts';
import { vendorAnswers } from '../src/simulator/vendor-answers.ts';

export interface Pccs {
  readonly url: string;
  isAway: boolean;
  readonly requests: Record<'answered' | 'dropped', number>;
}

/** Serves all that the vendors of simulated hardware publish, until this process ends. */
export async function startPccs(seed: Uint8Array): Promise<Pccs> {
  const port = await sparePort();
  const pccs: Pccs = { url: `http://127.0.0.1:${port}`, isAway: false, requests: { answered: 0, dropped: 0 } };
  const answers = vendorAnswers(seed, { now: Date.now() / 1000, publishedAt: pccs.url });
  const server = createServer({ keepAliveTimeout: 600_000 }, (request, response) => {
    pccs.requests[pccs.isAway ? 'dropped' : 'answered']++;
    const answer = answers.find(({ url }) => url.toLowerCase().endsWith(String(request.url).toLowerCase()));
    if (pccs.isAway) request.socket.resetAndDestroy();
    else response.writeHead(answer?.status ?? 404, answer?.headers).end(answer?.body);
  });
  await once(server.listen(port, '127.0.0.1').unref(), 'listening');
  return pccs;
}
