/** Reads the state of one host. It changes nothing there, and needs only what every Debian has. */
import { isIP } from 'node:net';
import { parse } from 'yaml';
import { z } from 'zod';
import { identityOfPem } from '../../api/identity.ts';

import { parseOrNull } from '../../base/parse-as.ts';
import { ClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { NodeRole } from '../../ports/membership.ts';
import { closedPortsFile, sparedDirectory } from '../../systemd/firewall.ts';
import { hostPaths } from '../../systemd/host-paths.ts';
import { firewallUnit } from '../../systemd/service-paths.ts';
import { installedPackage } from './host-package.ts';
import type { Login } from './logins.ts';
import { type RetirementMark, retirementFile, retirementSchema } from './retirement-mark.ts';
import { outputOf } from './root-shell.ts';

/** Every command that changes a host holds this lock, and may outlive its connection. */
export const lockFile = '/run/claudecluster-setup.lock';
/** The output of `init`, until the user has the recovery key. It is in memory, so the key never reaches the disk. */
export const keyFile = '/run/claudecluster-setup.key';

const buildSchema = z.object({ version: z.string(), buildHash: z.string(), builtAt: z.string() });
export type Build = z.infer<typeof buildSchema>;

export interface NodeFacts {
  clusterId: string;
  nodeId: string;
  role: NodeRole;

  hasPublicAddress: boolean;
  /** Its daemon runs, and starts at boot. */
  isRunning: boolean;
  /** `node promote` was interrupted. */
  isPromoting: boolean;
  /** `node demote` was interrupted. */
  isDemoting: boolean;
  /** Root's client certificate, PEM. */
  certificate: string;
  release: Build | null;
}

export interface HostFacts {
  destination: string;
  /** Equal for two destinations of one host. Clones of an image share their machine-id, so that is no part of it. */
  machine: string;
  hostname: string;
  /** ID, VERSION_ID and PRETTY_NAME of os-release. */
  system: { id: string; version: string; name: string };
  hasSystemd: boolean;
  /** As Debian names it. */
  arch: string;
  freeBytes: number;
  memoryBytes: number;
  /** Compared with this computer's clock. */
  clockAheadMs: number;
  portsInUse: number[];
  /** Its lasting addresses of global scope. */
  interfaces: { name: string; address: string }[];
  /** Where ssh reaches it. */
  sshAddresses: string[];
  /** Null before etcd is installed. */
  etcdVersion: string | null;
  runsDebianEtcd: boolean;
  /** Installed packages, and the names that they provide. */
  debianPackages: string[];
  /** 'reboots': it is on, with Automatic-Reboot. */
  unattendedUpgrades: 'off' | 'on' | 'reboots';
  /** Null unless the installation is complete. */
  package: (Build & { id: string }) | null;
  isFromTarball: boolean;
  /** Our nftables table is in place, and returns at boot. */
  closesPorts: boolean;
  /** The table leaves the assigned ports of some services open, because they ran before it. */
  sparesPorts?: true;
  /** A command of another run of setup has not ended. */
  isBusy: boolean;
  /** It has a recovery key that the user may not have. */
  hasKey: boolean;
  /** An `init` was killed. The next `init` or `join` removes what it left. */
  hasInterruptedInit: boolean;
  /** `nodes retire` has begun or ended here. */
  retirement: RetirementMark | null;
  node: NodeFacts | null;
}

/** Prints sections that begin with "@@NAME". The clock is last, so that only the reply delays its reading. */
const factsScript = `exec 2> /dev/null
show() { printf '\\n@@%s\\n' "$1"; shift; "$@"; }
has() { [ ! -e "$2" ] || show "$1" true; }
[ ! -e ${lockFile} ] || flock -w 90 ${lockFile} true || show busy true
show machine echo "$(cat /proc/sys/kernel/random/boot_id) $(readlink /proc/self/ns/net)"
show hostname uname -n
show system cat /etc/os-release
has systemd /run/systemd/system
show arch dpkg --print-architecture
for dir in /var/lib/claudecluster /var/lib /usr; do [ ! -d $dir ] || show disk df -Pk $dir; done
show memory grep MemTotal /proc/meminfo
show ports awk '$4 == "0A" { print $2 }' /proc/net/tcp $(ls /proc/net/tcp6)
show interfaces ip -o address show up scope global || show addresses hostname -I
show etcd etcd --version
show debianEtcd systemctl is-active etcd.service
show packages dpkg-query --show --showformat='\${db:Status-Status} \${Package}, \${Provides}\\n'
has upgrader /usr/bin/unattended-upgrade
show upgradeTimer systemctl is-enabled apt-daily-upgrade.timer
show upgrades apt-config shell enable APT::Periodic::Enable every APT::Periodic::Unattended-Upgrade reboot Unattended-Upgrade::Automatic-Reboot/b
show package cat /usr/lib/claudecluster/release/version.json
has tarball /usr/lib/claudecluster/tarball/files
[ ! -s ${keyFile} ] || show key true
! systemctl is-enabled --quiet ${firewallUnit} || has firewall ${closedPortsFile(hostPaths())}
has spared ${sparedDirectory(hostPaths())}
has founding /etc/claudecluster/operator/founding
[ ! -e /etc/claudecluster/operator/promotion.json ] || show promoting echo yes
[ ! -e /etc/claudecluster/operator/demotion.json ] || show demoting echo yes
show retirement cat ${retirementFile}
[ ! -e /etc/claudecluster/config.yaml ] || show config cat /etc/claudecluster/config.yaml
show certificate cat /etc/claudecluster/operator/operator.pem
show daemon echo "$(systemctl is-active claudecluster.service) $(systemctl is-enabled claudecluster.service)"
show release cat /var/lib/claudecluster/dist/version.json
show clock date +%s`;

/** Throws ClusterError. */
export async function readHostFacts(
  destination: string,
  { shell, addresses }: Login,
  clock: Pick<Clock, 'wallIso'>,
): Promise<HostFacts> {
  const output = outputOf(await shell(['sh', '-c', factsScript]), `the survey of ${destination}`);
  const nowMs = Date.parse(clock.wallIso());
  const facts = parseFacts(destination, output, nowMs);
  const installed = facts.package && (await installedPackage(shell));
  return {
    ...facts,
    sshAddresses: addresses,
    package: facts.package && installed && { ...facts.package, id: installed.id },
  };
}

function parseFacts(destination: string, output: string, nowMs: number): HostFacts {
  const sections = new Map<string, string>();
  for (const part of output.split('\n@@').slice(1)) {
    const [name = '', ...lines] = part.split('\n');
    sections.set(name, `${sections.get(name) ?? ''}\n${lines.join('\n')}`.trim());
  }
  const text = (name: string): string => sections.get(name) ?? '';
  const all = (name: string, pattern: RegExp): string[] => [...text(name).matchAll(pattern)].map(([, one = '']) => one);
  const system = (key: string): string => all('system', new RegExp(`^${key}=["']?(.*?)["']?$`, 'gm'))[0] ?? '';
  const build = parseOrNull(text('package'), buildSchema);
  const isNode = sections.has('config') && !sections.has('founding');
  const apt = (name: string): string | undefined => all('upgrades', new RegExp(`^${name}='(.*)'$`, 'gm'))[0];
  const isDue = text('upgradeTimer') === 'enabled' && apt('enable') !== '0' && (apt('every') || '0') !== '0';
  const upgrades = sections.has('upgrader') && isDue;
  return {
    destination,
    machine: text('machine'),
    hostname: text('hostname'),
    system: { id: system('ID'), version: system('VERSION_ID'), name: system('PRETTY_NAME') },
    hasSystemd: sections.has('systemd'),
    arch: text('arch'),
    freeBytes: Math.min(...all('disk', / (\d+) +\d+% /g).map(Number)) * 1024,
    memoryBytes: Number(all('memory', /(\d+)/g)[0]) * 1024,
    clockAheadMs: Number(text('clock')) * 1_000 - nowMs,
    portsInUse: all('ports', /:([\dA-F]{4})$/gm).map((port) => Number.parseInt(port, 16)),
    interfaces: interfacesOf(text('interfaces'), text('addresses')),
    sshAddresses: [],
    etcdVersion: all('etcd', /^etcd Version: (\S+)/g)[0] ?? null,
    runsDebianEtcd: ['active', 'activating'].includes(text('debianEtcd')),
    debianPackages: all('packages', /^installed (.*)/gm).flatMap((names) => names.match(/(?<=^|, )[^\s,]+/g) ?? []),
    unattendedUpgrades: upgrades ? (apt('reboot') === 'true' ? 'reboots' : 'on') : 'off',
    package: build && { ...build, id: '' },
    isFromTarball: sections.has('tarball'),
    closesPorts: sections.has('firewall'),
    ...(sections.has('spared') && { sparesPorts: true }),
    isBusy: sections.has('busy'),
    hasKey: isNode && sections.has('key'),
    hasInterruptedInit: sections.has('founding'),
    retirement: parseOrNull(text('retirement'), retirementSchema),
    node: isNode ? nodeOf(destination, text) : null,
  };
}

/** @param plain the output of `hostname -I`, on a host without iproute2 */
function interfacesOf(listed: string, plain: string): HostFacts['interfaces'] {
  const lasting = listed.split('\n').filter((line) => !/ (temporary|deprecated|dadfailed) /.test(line));
  return [
    ...lasting.map((line) => line.split(/[\s/]+/)).map(([, name = '', , address = '']) => ({ name, address })),
    ...plain.split(/\s+/).map((address) => ({ name: '', address })),
  ].filter(({ address }) => isIP(address) !== 0);
}

const configSchema = z.object({
  nodeId: z.string(),
  role: z.enum(['voter', 'worker']).default('voter'),

  publicAddress: z.unknown().optional(),
});

function nodeOf(destination: string, text: (name: string) => string): NodeFacts {
  try {
    const { nodeId, role, publicAddress } = configSchema.parse(parse(text('config')));
    return {
      clusterId: identityOfPem(text('certificate'), 'operator.pem').clusterId,
      nodeId,
      role,

      hasPublicAddress: publicAddress !== undefined,
      isRunning: /^activ(e|ating) enabled$/.test(text('daemon')),
      certificate: text('certificate'),
      isPromoting: text('promoting') !== '',
      isDemoting: text('demoting') !== '',
      release: parseOrNull(text('release'), buildSchema),
    };
  } catch (cause) {
    const detail = {
      seen: '/etc/claudecluster/config.yaml or operator/operator.pem is damaged or missing',
      next: 'repair it; or delete the node and its data there: apt purge claudecluster',
    };
    throw new ClusterError('config', `cannot read the node on ${destination}`, detail, cause);
  }
}
