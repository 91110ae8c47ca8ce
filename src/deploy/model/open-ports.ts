/** The words for a host that does not close the ports of a service. Pure. */
import type { OpenPorts } from '../../ports/conditions.ts';
import { describePorts } from '../../services/further-ports.ts';

/** The record of a deployment from before 0.8.0 has only `exposed`. */
interface Exposure {
  exposed?: true;
  openPorts?: OpenPorts;
}

export const isExposed = ({ exposed, openPorts }: Exposure): boolean => exposed === true || openPorts !== undefined;

export function describeOpenPorts({ openPorts }: Exposure): string {
  if (openPorts === undefined) return 'it listens beyond loopback';
  const { ports, cause } = openPorts;
  const seen = `it listens beyond loopback on ${describePorts(ports)}`;
  return cause === 'failed' ? `${seen}, and the nftables table claudecluster_ports has failed` : seen;
}

const byApplication = 'listen on 127.0.0.1, or list a port that other machines may reach in `publicPorts`';
const withoutRule = 'run `claudecluster setup`, so that the host has the current package';

const remedies: Record<OpenPorts['cause'], string> = {
  off: `run \`claudecluster setup --close-ports\`, ${byApplication}`,
  failed: `on that host, read \`journalctl -u claudecluster-firewall\` and fix the cause, or ${byApplication}`,
  'no-firewall': byApplication,
  fixed: withoutRule,
  own: withoutRule,
};

/** For a service whose ports the hosts should close. */
export const remedyOfOpenPorts = ({ openPorts }: Exposure): string => remedies[openPorts?.cause ?? 'off'];

/** For an image without a domain, which has no `publicPorts`. */
export const remedyOfImagePorts =
  'listen on 127.0.0.1, or set `image.port`, which gives the image a network of its own';

/** Groups the hosts that have the same remedy. */
export const groupByRemedy = <Host extends Exposure>(hosts: Host[]): Host[][] => [
  ...Map.groupBy(hosts, remedyOfOpenPorts).values(),
];
