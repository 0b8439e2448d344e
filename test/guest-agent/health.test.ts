import { describe, expect, it } from 'vitest';
import { type Container, healthOfContainers, healthOfStatusFile, HealthWatch } from '../../src/guest-agent/health.ts';

const container = (health: Container['health'], running = true): Container => ({ name: health, running, health });
const NOW = 1_800_000_000;

describe('healthOfContainers', () => {
  it.each<[string, readonly Container[], boolean, readonly string[]]>([
    ['all healthy', [container('healthy'), container('none')], true, []],
    ['one starting', [container('healthy'), container('starting')], false, ['starting starting']],
    ['one unhealthy', [container('unhealthy')], false, ['unhealthy unhealthy']],
    ['one without a check has finished', [container('healthy'), container('none', false)], true, []],
    ['one stopped after a passed check', [container('healthy', false)], false, ['healthy unhealthy']],
    ['no health check', [container('none')], false, []],
    ['no container', [], false, []],
  ])('%s', (_what, containers, healthy, unhealthy) => {
    const health = healthOfContainers(containers);
    expect([health.healthy, health.unhealthy.map(({ name, status }) => `${name} ${status}`)]).toEqual([
      healthy,
      unhealthy,
    ]);
  });
});

describe('healthOfStatusFile', () => {
  it.each([
    [`healthy\n${NOW}\n`, true],
    [`HEALTHY\r\n${NOW - 60}`, true],
    [`unhealthy\n${NOW}`, false],
    [`healthy\n${NOW - 61}`, false],
    ['healthy', false],
    [`fine\n${NOW}`, false],
  ])('%j', (text, healthy) => {
    expect(healthOfStatusFile(text, NOW).healthy).toBe(healthy);
  });
});

it('HealthWatch keeps the last result over two failures, and reports the third', async () => {
  const health = { healthy: true, unhealthy: [], error: '' };
  let fails = false;
  const failures: unknown[] = [];
  const watch = new HealthWatch(
    async () => {
      if (fails) throw new Error('gone');
      return health;
    },
    (error) => failures.push(error),
  );
  expect(watch.current.healthy).toBe(false);
  await watch.refresh();
  fails = true;
  await watch.refresh();
  await watch.refresh();
  expect([watch.current, failures.length]).toEqual([health, 0]);
  await watch.refresh();
  await watch.refresh();
  expect([watch.current.healthy, watch.current.error, failures.length]).toEqual([
    false,
    'the state of the application cannot be read',
    1,
  ]);
});
