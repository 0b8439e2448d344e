import { Agent, request } from 'undici';
import { onTestFinished } from 'vitest';
import { type AgentDirectory, createAgentDirectory } from '../agent-directory.ts';

export function agentDirectory(): AgentDirectory {
  const directory = createAgentDirectory();
  onTestFinished(() => directory.remove());
  return directory;
}

export interface AgentClient {
  /** HTTP status, or 0 without an answer. */
  status(path: string): Promise<number>;
  text(path: string): Promise<string>;
}

/** Calls over the agent's unix socket. */
export function agentClient({ dstackSock }: Pick<AgentDirectory, 'dstackSock'>): AgentClient {
  const dispatcher = new Agent({ connect: { socketPath: dstackSock } });
  onTestFinished(() => dispatcher.destroy());
  const get = (path: string): ReturnType<typeof request> => request(`http://localhost${path}`, { dispatcher });
  return {
    text: async (path) => (await get(path)).body.text(),
    async status(path) {
      try {
        const { statusCode, body } = await get(path);
        await body.dump();
        return statusCode;
      } catch {
        return 0;
      }
    },
  };
}
