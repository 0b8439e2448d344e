// Resources as Google's APIs show them. Those leave out a list that is empty.
import type { Rule } from '../firewall.ts';
import type { Google, StaticAddress } from '../google.ts';
import { PROJECT_ID } from '../resources.ts';
import type { Bucket, DiskImage } from '../storage.ts';

const link = (...path: string[]): string =>
  `https://www.googleapis.com/compute/v1/projects/${PROJECT_ID}/${path.join('/')}`;
const networkLink = (name: string): string => link('global/networks', name);

export const bucketShape = ({ name, location }: Bucket): object => ({
  name,
  location: location.toUpperCase(),
  storage_url: `gs://${name}/`,
});

export const imageShape = ({ name, createdAt, features }: DiskImage): object => ({
  name,
  creationTimestamp: createdAt.toISOString().replace('Z', '+00:00'),
  guestOsFeatures: features.map((type) => ({ type })),
  status: 'READY',
});

export const networkShape = (name: string): object => ({
  name,
  autoCreateSubnetworks: true,
  selfLink: networkLink(name),
});

export function ruleShape({ name, network, action, priority, ports, sources, targetTags }: Rule): object {
  const entries = ports
    .map((port) => port.split(':'))
    .map(([IPProtocol, range]) => ({ IPProtocol, ...(range !== undefined && { ports: [range] }) }));
  return {
    name,
    network: networkLink(network),
    direction: 'INGRESS',
    disabled: false,
    priority,
    sourceRanges: sources,
    ...(targetTags.length > 0 && { targetTags }),
    [action === 'allow' ? 'allowed' : 'denied']: entries,
  };
}

export function instanceShape(google: Google, name: string): object {
  const { placement, guest } = google.instance(name);
  const { status, address } = google.describe(name) ?? {};
  const access = { name: 'external-nat', type: 'ONE_TO_ONE_NAT', ...(address && { natIP: address }) };
  return {
    name,
    zone: link('zones', placement.zone),
    status,
    tags: placement.tags.length > 0 ? { items: placement.tags } : {},
    networkInterfaces: [
      { name: 'nic0', network: networkLink(placement.network), networkIP: guest.address, accessConfigs: [access] },
    ],
  };
}

export function addressShape(google: Google, { name, address, region }: StaticAddress): object {
  const user = google.userOf(address);
  const use = user && { status: 'IN_USE', users: [link('zones', user.placement.zone, 'instances', user.name)] };
  return { name, address, addressType: 'EXTERNAL', region: link('regions', region), status: 'RESERVED', ...use };
}
