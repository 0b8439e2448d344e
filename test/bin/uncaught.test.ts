import { expect, test } from 'vitest';
import { agentClient, agentDirectory } from '../support/bin/agent.ts';
import { startService } from '../support/bin/service.ts';

const SECRET = 'c0ffee'.repeat(8);
const ENV = { SECRET };
/** A bug in the program, triggered by SIGUSR2. Node's own error message quotes the secret value. */
const MISTAKES = `data:text/javascript,let n=0;process.on("SIGUSR2",()=>{n++?Promise.reject(new TypeError(process.env.SECRET)):Buffer.alloc(process.env.SECRET)})`;

test('an error nobody caught costs a serving process nothing but a line and a count, and shows no value', async () => {
  const directory = agentDirectory();
  const agent = startService(['agent', '-c', directory.configFile()], { node: ['--import', MISTAKES], env: ENV });
  await agent.logged('serving');
  agent.child.kill('SIGUSR2');
  expect(await agent.logged('uncaught error')).toMatchObject({
    level: 50,
    origin: 'uncaughtException',
    name: 'TypeError',
    code: 'ERR_INVALID_ARG_TYPE',
    at: expect.arrayContaining([expect.stringMatching(/^at /)]),
  });
  agent.child.kill('SIGUSR2');
  await expect.poll(agent.log, { timeout: 50_000 }).toContain('"origin":"unhandledRejection"');
  expect(await agentClient(directory).text('/metrics')).toMatch(/^dstack_uncaught_errors_total 2$/m);
  expect(agent.log()).not.toContain(SECRET.slice(0, 12));
  agent.child.kill('SIGTERM');
  expect(await agent.ended).toBe(0);
});

test('one that comes before the process serves ends it, and the log says so', async () => {
  const early = `data:text/javascript,setTimeout(()=>{const wait=()=>process.listenerCount("uncaughtException")?Buffer.alloc(process.env.SECRET):setImmediate(wait);wait()})`;
  const agent = startService(['agent', '-c', agentDirectory().configFile()], { node: ['--import', early], env: ENV });
  expect(await agent.ended).toBe(1);
  expect(await agent.logged('the process ends')).toMatchObject({ code: 'ERR_INVALID_ARG_TYPE' });
  expect(agent.log()).not.toContain(SECRET.slice(0, 12));
});
