/** Finds what keeps a host from becoming a node, and what its owner should know. Pure. */
import { formatBytes, formatDuration } from '../../client/duration.ts';
import { listText } from '../../client/services/words.ts';
import { canLoseData } from '../../cluster/voters/etcd-versions.ts';
import { type Gap, portsOf } from './addresses.ts';
import type { HostFacts } from './host-facts.ts';
import type { Member } from './roles.ts';
import type { Problem } from './survey.ts';

const mebibyte = 2 ** 20;
/** The package with its dependencies, a second copy during the installation, and etcd's first files. */
const freeBytesMin = 1_536 * mebibyte;
/** A server with 512 MB has about 450 left after its kernel. */
const memoryBytesMin = 400 * mebibyte;
/** With less, an application and its database leave a build too little for its default limit. */
const defaultBuildBytes = 700 * mebibyte;
const buildMemoryBytes = 1_500 * mebibyte;
/** Between hosts. `status` warns beyond this, and schedules depend on it. */
const clockSpreadMs = 60_000;
/** Against this computer. Certificates are valid from an hour before they are issued. */
const clockOffsetMs = 30 * 60_000;

const versionsMin: Record<string, number> = { debian: 12, ubuntu: 24.04 };

/** @param installs whether this run installs the package there */
export function hostProblems({ host, role, change }: Member, installs: boolean): Problem[] {
  const { system, arch } = host;
  const problems: Problem[] = [];
  const add = (seen: string, next: string): void => void problems.push({ host: host.destination, seen, next });
  // Debian's testing has no version.
  const version = system.id === 'debian' && system.version === '' ? Number.POSITIVE_INFINITY : Number(system.version);
  if (installs && !(version >= (versionsMin[system.id] ?? Number.NaN)))
    add(`it runs ${system.name || 'an unknown system'}`, 'use Debian 12 or newer, or Ubuntu 24.04 or newer');
  else if (installs && arch !== 'amd64' && arch !== 'arm64') add(`its architecture is ${arch}`, 'use amd64 or arm64');
  if (!host.hasSystemd) add('systemd does not run there', 'use a server or a virtual machine, not a container');
  if (host.isBusy) add('a command of another setup is still running there', 'wait for it to end');
  if (installs && host.isFromTarball)
    add(
      "the tarball's installer has installed claudecluster there",
      'upgrade it with the installer of the new tarball',
    );
  if (installs && host.freeBytes < freeBytesMin)
    add(`it has ${formatBytes(host.freeBytes)} of free disk space`, 'make 1.5 GB free under /var/lib and /usr');
  if (change === 'none') return problems;
  if (host.memoryBytes < memoryBytesMin) add(`it has ${formatBytes(host.memoryBytes)} of memory`, 'use 512 MB or more');
  if (role === 'voter' && canLoseData(host.etcdVersion))
    add(`its etcd ${host.etcdVersion} can damage its data in a crash`, 'install etcd 3.4, or 3.5.3 or newer');
  if (host.runsDebianEtcd) add("Debian's own etcd is running", 'if you do not need it: systemctl mask --now etcd');
  const own = host.hasInterruptedInit ? portsOf.voter : host.node === null ? [] : portsOf[host.node.role];
  const excused = [...own, ...(host.runsDebianEtcd ? [2379, 2380] : [])];
  const taken = portsOf[role].filter((port) => host.portsInUse.includes(port) && !excused.includes(port));
  if (taken.length > 0) add(`another program listens on ${portsText(taken)}`, 'stop that program; ss -ltnp names it');
  return problems;
}

const portsText = (ports: number[]): string =>
  `${ports.length === 1 ? 'port' : 'ports'} ${listText(ports.map(String))}`;

const offsetText = (ms: number): string => `${formatDuration(Math.abs(ms))} ${ms > 0 ? 'ahead of' : 'behind'}`;

/** The host whose clock is nearest to this computer's is the reference. */
export function clockProblems(hosts: HostFacts[]): Problem[] {
  const [best] = [...hosts].sort((one, other) => Math.abs(one.clockAheadMs) - Math.abs(other.clockAheadMs));
  const next = 'synchronise the clock that is wrong; on a host: timedatectl set-ntp true';
  return hosts.flatMap(({ destination: host, clockAheadMs }) => {
    const spreadMs = clockAheadMs - (best?.clockAheadMs ?? 0);
    if (Math.abs(clockAheadMs) > clockOffsetMs)
      return { host, seen: `its clock is ${offsetText(clockAheadMs)} this computer's`, next };
    if (Math.abs(spreadMs) <= clockSpreadMs) return [];
    return { host, seen: `its clock is ${offsetText(spreadMs)} that of ${best?.destination}`, next };
  });
}

/** One problem for each host and cause, so that a closed port is not reported for each of 50 callers. */
export function gapProblems(gaps: Gap[], destinationOf: (nodeId: string) => string): Problem[] {
  const groups = new Map<string, [Gap, ...Gap[]]>();
  for (const gap of gaps) {
    const key = gap.source === undefined ? `${gap.to} ${gap.closedPorts}` : gap.from;
    groups.set(key, [gap, ...(groups.get(key) ?? [])]);
  }
  return [...groups.values()].map((group) => {
    const [{ from, to, address, closedPorts, source }] = group;
    if (source !== undefined) {
      const seen = `its connections to ${to} come from ${source}, which is not its own address in that network`;
      return {
        host: destinationOf(from),
        seen,
        next: 'connect the voters by a network without NAT, such as WireGuard',
      };
    }
    const seen = `${listText(group.map((one) => one.from).reverse())} cannot reach it at ${address} on TCP ${portsText(closedPorts)}`;
    return {
      host: destinationOf(to),
      seen,
      next: "allow that between the hosts, in their firewalls and the provider's",
    };
  });
}

export function hostNotes(members: Member[]): string[] {
  const added = members.filter(({ host }) => host.node === null);
  const note = (applies: (host: HostFacts) => boolean, text: (names: string) => string, among = added): string[] => {
    const names = among.filter(({ host }) => applies(host)).map(({ nodeId }) => nodeId);
    return names.length === 0 ? [] : [text(listText(names))];
  };
  const archs = [...new Set(members.map(({ host }) => host.arch))];
  return [
    ...note(
      ({ portsInUse }) => portsInUse.includes(80) || portsInUse.includes(443),
      (names) => `Port 80 or 443 is in use on ${names}. A service with a domain needs both.`,
    ),
    ...note(
      ({ memoryBytes }) => memoryBytes < defaultBuildBytes,
      (names) => `Memory is scarce on ${names}. Builds there need swap, and \`buildMemory: 512M\` in the manifest.`,
    ),
    ...note(
      ({ memoryBytes }) => memoryBytes >= defaultBuildBytes && memoryBytes < buildMemoryBytes,
      (names) => `Large builds may run out of memory on ${names}, with less than 1.5 GB.`,
    ),
    ...note(
      ({ clockAheadMs }) => Math.abs(clockAheadMs) > clockSpreadMs,
      (names) => `This computer's clock differs from that of ${names} by more than a minute.`,
    ),
    ...note(
      ({ unattendedUpgrades }) => unattendedUpgrades === 'off',
      (names) =>
        `unattended-upgrades is off on ${names}. For security updates, run there:\napt-get install unattended-upgrades && dpkg-reconfigure -plow unattended-upgrades`,
      members,
    ),
    ...note(
      ({ unattendedUpgrades }) => unattendedUpgrades === 'reboots',
      (names) =>
        `unattended-upgrades reboots ${names} on its own, without a drain or a quorum check.\nTurn its Automatic-Reboot off, and run: claudecluster nodes reboot --if-needed --at "0 4 * * 0"`,
      members,
    ),
    ...(archs.length > 1
      ? [`The hosts are ${listText(archs)}. A service that is built runs on only one of these.`]
      : []),
  ];
}
