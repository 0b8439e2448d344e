import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { startLaptop } from '../support/machine/laptop.ts';
import { type Machine, REGISTRY } from '../support/machine/machine.ts';

describe('a test machine', () => {
  let laptop: Machine;
  beforeAll(async () => void (laptop = await startLaptop()));
  afterAll(() => laptop?.stop());

  it('builds, pushes and runs an image by its digest, and publishes its port', async () => {
    await laptop.run(`
      printf 'FROM busybox\\nRUN echo built >/tmp/index.html\\n' | docker build --quiet --tag ${REGISTRY}/web:1 -
      docker push --quiet ${REGISTRY}/web:1
      image=$(docker inspect --format '{{index .RepoDigests 0}}' ${REGISTRY}/web:1)
      docker rmi ${REGISTRY}/web:1
      docker run --detach --init --restart always --publish 8080:80 "$image" httpd -f -h /tmp`);
    await expect.poll(async () => (await fetch(`http://${laptop.hostname}:8080`)).text()).toBe('built\n');
  });

  it('keeps the engine’s state over a boot, and not /run', async () => {
    await laptop.run('docker volume create kept; touch /run/lost', 'root');
    expect(await laptop.reboot()).toEqual([]);
    expect(await laptop.run('docker volume ls --quiet')).toBe('kept');
    expect(await laptop.attempt('test -e /run/lost')).toMatchObject({ status: 1 });
  });

  it('runs this checkout as a user', async () => {
    expect(await laptop.run('id -un; dstack --version')).toMatch(/^user\n.*\d+\.\d+\.\d+/);
  });

  it('has the real machine’s kernel settings and devices read-only', async () => {
    const paths = ['/proc/sys/kernel', '/proc/sys/vm', '/proc/sys/fs', '/sys', '/dev/null', '/dev/tty'];
    for (const path of paths)
      expect(await laptop.run(`findmnt --noheadings --output VFS-OPTIONS --target ${path}`), path).toMatch(/^ro,/);
    expect(await laptop.run('stat --format %F /dev/console')).toMatch(/^regular/);
  });
});
