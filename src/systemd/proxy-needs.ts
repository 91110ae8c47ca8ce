/** What the proxy needs from an installed host: the distribution's HAProxy, and its ports. Builtins only. */

import { spawnSync } from 'node:child_process';
import { readdirSync, readFileSync, readlinkSync } from 'node:fs';
import { isIPv4 } from 'node:net';
import { hostAndPort } from '../base/address.ts';
import { namesIn, orElse } from '../base/files.ts';
import { describeTimeout, programLimitMs } from '../base/program-limit.ts';
import type { ProxySettings } from '../ports/proxy.ts';
import type { HostFacts } from '../services/messages.ts';
import { type ListeningSocket, listeningSockets } from '../services/sockets.ts';

export type ProxyProblem = NonNullable<HostFacts['proxyProblem']>;

/** In the order of their descriptors. */
export const addressesOf = ({ http, peer, https }: ProxySettings): string[] => [
  http,
  peer,
  ...(https === null ? [] : [https]),
];

/** Returns null if the program is an HAProxy that understands our configuration. */
export function checkHaproxy(program = '/usr/sbin/haproxy'): ProxyProblem | null {
  const { stdout, error } = spawnSync(program, ['-v'], { encoding: 'utf8', timeout: programLimitMs });
  const timeout = describeTimeout(error);
  if (timeout) return { seen: `haproxy -v ${timeout}`, next: "check that host's load" };
  const [version, major, minor] = /(?<=version )(\d+)\.(\d+)/.exec(stdout ?? '') ?? [];
  if (version === undefined) return { seen: 'HAProxy is not installed', next: 'on that host, run apt install haproxy' };
  if ((Number(major) - 2 || Number(minor) - 6) >= 0) return null;
  return { seen: `HAProxy ${version} is too old`, next: 'on that host, install HAProxy 2.6 or later' };
}

/** Whether a socket keeps another one from listening on `host`. systemd reports a conflict between IPv6 addresses. */
function conflicts({ address }: ListeningSocket, host: string): boolean {
  if (['', '::'].includes(host) || /^0{32}$/.test(address)) return true;
  if (!isIPv4(host)) return false;
  // As /proc/net prints it on a little-endian host.
  const own = Buffer.from(host.split('.').map(Number).reverse()).toString('hex').toUpperCase();
  const other = address.replace(/^0{16}FFFF0000/, '');
  return other.length === 8 && (other === own || [own, other].includes('00000000'));
}

/**
 * Finds a program that has one of the proxy's ports. Only a caller with CAP_SYS_PTRACE learns its name.
 * @param held the addresses that the proxy has now
 * @param net a directory like /proc/net
 */
export function checkPorts(settings: ProxySettings, held: string[], net: string): ProxyProblem | null {
  const ours = held.map((address) => hostAndPort(address).port);
  const sockets = listeningSockets(net).filter(({ port, uid }) => uid !== 0 || !ours.includes(port));
  for (const address of addressesOf(settings)) {
    const { host, port } = hostAndPort(address);
    const other = sockets.find((one) => one.port === port && conflicts(one, host));
    if (other === undefined) continue;
    const setting =
      address === settings.peer
        ? 'set proxy.peerPort to a free port'
        : 'set proxy.listen to a free address, such as 127.0.0.1:8080, for plain HTTP behind that program';
    const { owner, unit } = findOwner(other);
    // A unit that is only stopped takes the port again at the next boot.
    const disable = unit ? `run \`systemctl disable --now ${unit}\`` : 'stop and disable it';
    const next = `on that host, ${disable}, or in /etc/claudecluster/config.yaml ${setting}, and restart claudecluster`;
    return { seen: `${owner} listens on port ${port}`, next };
  }
  return null;
}

/** These units run other programs, so disabling them would take down much more. */
const sharedUnits = /^(claudecluster|user@|(docker|containerd|cron|sshd?|supervisor)\.)/;

/** `owner` is such as "nginx (nginx.service)". `unit` is one that the operator can disable. */
function findOwner({ inode, uid }: ListeningSocket): { owner: string; unit?: string } {
  const holds = (pid: string): boolean =>
    namesIn(`/proc/${pid}/fd`).some(
      (fd) => orElse(() => readlinkSync(`/proc/${pid}/fd/${fd}`), '') === `socket:[${inode}]`,
    );
  const pid = readdirSync('/proc').find((name) => /^\d+$/.test(name) && name !== '1' && holds(name));
  if (pid === undefined)
    return { owner: holds('1') ? 'a socket unit (see systemctl list-sockets)' : `a program of user ${uid}` };
  const read = (file: string): string => orElse(() => readFileSync(`/proc/${pid}/${file}`, 'utf8').trim(), '');
  const unit = /[^/]+\.service$/m.exec(read('cgroup'))?.[0] ?? `process ${pid}`;
  const owner = `${read('comm')} (${unit})`.replace(/[^ -~]|;/g, '?').slice(0, 150);
  return { owner, ...(/^\w[\w.@-]{1,60}$/.test(unit) && !sharedUnits.test(unit) && { unit }) };
}
