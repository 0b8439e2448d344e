import { expect, it } from 'vitest';
import { readDockerCompose } from '../../../src/cli/shared/compose/docker-compose.ts';
import { environmentOf, environmentOfAny } from '../../../src/cli/run/service-environment.ts';

const WEB =
  '  web: {image: a, environment: [HOST=0.0.0.0, "URL=db://${PASSWORD}@db", "LOG=${LOG:-info}", MODE=strict, UNSET]}\n';
const DB = '  db: {image: a, environment: [PASSWORD, MODE, ADMIN]}\n';
const SEALED = { PASSWORD: 'p$$', MODE: 'lax', ADMIN: 'root' };

function run(services: string, present: Record<string, string> = {}, service?: string, sealed: object = SEALED) {
  const warnings: string[] = [];
  const situation = {
    services: readDockerCompose(Buffer.from(`services:\n${services}`)).services,
    sealed: new Map(Object.entries(sealed)),
    present,
    warn: (warning: string) => void warnings.push(warning),
  };
  const added = service === undefined ? environmentOfAny(situation) : environmentOf(service, situation);
  return { environment: { ...present, ...Object.fromEntries(added) }, warnings };
}

it('gives the only service what Compose makes of the sealed values, and none over a fixed one', () => {
  expect(run(WEB)).toEqual({
    environment: { ...SEALED, MODE: 'strict', URL: 'db://p$$@db', LOG: 'info' },
    warnings: [],
  });
  expect(run(WEB, { URL: 'db://@db', LOG: 'debug' }).environment).toMatchObject({ URL: 'db://p$$@db', LOG: 'debug' });
});

it('gives a named service its own environment and nothing else', () => {
  expect(run(WEB + DB, {}, 'web').environment).toEqual({
    HOST: '0.0.0.0',
    URL: 'db://p$$@db',
    LOG: 'info',
    MODE: 'strict',
  });
  expect(run(WEB + DB, {}, 'db').environment).toEqual(SEALED);
  expect(() => run(WEB + DB, {}, 'api')).toThrow("none of the application's: web, db");
});

it('keeps what the boot flow delivered', () => {
  expect(run(WEB, { URL: 'db://real@db' }, 'web', {}).environment).toMatchObject({ URL: 'db://real@db' });
});

it('says what it cannot know of several services, and keeps a value that one of them fixed', () => {
  const { environment, warnings } = run(WEB + DB, { MODE: 'strict' });
  expect(environment).toEqual({ ...SEALED, MODE: 'strict' });
  expect(warnings).toEqual([expect.stringContaining('does not get URL, LOG'), expect.stringContaining('all services')]);
});

it('names a variable that the Compose file demands', () => {
  const demanding = '  web: {image: a, environment: ["A=${B:?}"]}';
  expect(run(demanding).warnings).toEqual(['A of the Compose file needs a value of B']);
  expect(run(demanding, { A: 'delivered' }, 'web').environment).toEqual({ A: 'delivered' });
  expect(() => run(demanding, {}, 'web')).toThrow('needs a value of B');
});
