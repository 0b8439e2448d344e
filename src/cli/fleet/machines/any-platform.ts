// The machines of a fleet, wherever each runs. Only a machine on Google Cloud has a zone.
import { CommandError } from '../../../lib/errors/command-error.ts';
import type { Machine } from '../folder/machines.ts';
import type { Run } from '../run.ts';
import { googleCloud } from './gcp/machines.ts';
import { ownHosts } from './host.ts';
import type { Machines } from './platform.ts';

export function machinesOf(run: Run): Machines {
  const { gcp, path } = run.fleet;
  const [hosts, google] = [ownHosts(run), gcp && googleCloud(run, gcp)];
  const platformOf = ({ name, zone }: Pick<Machine, 'name' | 'zone'>): Machines => {
    if (zone === undefined) return hosts;
    if (google === null) throw new CommandError('USAGE', `${name} runs on Google Cloud: put [gcp] back into ${path}`);
    return google;
  };
  return {
    prepare: () => hosts.prepare().then(() => google?.prepare()),
    describe: (entry, facts) => platformOf(entry).describe(entry, facts),
    identify: (machine) => platformOf(machine).identify(machine),
    presence: async (machine) => (google === null ? 'unknown' : platformOf(machine).presence(machine)),
    bringTo: (machine, wanted) => platformOf(machine).bringTo(machine, wanted),
    namesToMove: (serving) => (google ?? hosts).namesToMove(serving),
  };
}
