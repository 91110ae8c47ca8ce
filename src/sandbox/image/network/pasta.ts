/** Runs pasta, which carries the image's traffic to and from other machines over the host's ordinary sockets. */

import { type ChildProcessByStdio, type StdioOptions, spawn } from 'node:child_process';
import { once } from 'node:events';
import { closeSync, existsSync, openSync } from 'node:fs';
import type { Readable, Writable } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import { readOrEmpty } from '../../../base/files.ts';
import type { PortPair } from '../../../ports/services.ts';
import { pastaLacks, pastaProgram } from '../../../services/network.ts';
import { enteringProgram } from '../program.ts';
import { gateways, innerAddresses } from './addresses.ts';
import { applyInNetwork, routeThroughPasta } from './netlink.ts';
import type { Family, Uplink } from './uplink.ts';

const addressing: Record<Family, string[]> = {
  IPv4: ['--address', innerAddresses.IPv4, '--netmask', '30', '--gateway', gateways.IPv4],
  IPv6: ['--address', innerAddresses.IPv6, '--gateway', gateways.IPv6],
};
const innerInterface = 'eth0';
const startMs = 30_000;
const pollMs = 5;

export interface PastaOrder {
  /** A process in the network. */
  pid: number;
  uplink: Uplink;
  /** The ports that it publishes, or 'bypassed' if it carries no TCP. */
  tcp: PortPair[] | 'bypassed';
}

/** Debian 12's pasta, of March 2023, knows all of these. */
export function pastaArguments({ uplink, tcp }: PastaOrder): string[] {
  const [only, second] = uplink.families;
  const published = tcp === 'bypassed' ? [] : tcp.map(({ host, image }) => `${host}:${image}`);
  return [
    ...['--foreground', '--stderr', '--quiet', '--no-netns-quit'],
    // As root, it would become `nobody`.
    ...['--runas', `${process.getuid?.()}:${process.getgid?.()}`],
    // Without the first, the gateway would lead to every port of the host's loopback.
    ...['--no-map-gw', '--config-net', '--dns', 'none', '--search', 'none', '--ns-ifname', innerInterface],
    // A tunnel has no hardware address to copy.
    ...['--interface', uplink.interface, '--mac-addr', '02:cc:00:00:00:01'],
    // A connection over a protocol that the host lacks would time out instead of failing.
    ...(second === undefined ? [only === 'IPv4' ? '--ipv4-only' : '--ipv6-only'] : []),
    ...uplink.families.flatMap((family) => addressing[family]),
    ...(tcp === 'bypassed' ? ['--no-tcp'] : []),
    ...['--tcp-ports', published.join(',') || 'none'],
    ...['--udp-ports', 'none', '--tcp-ns', 'none', '--udp-ns', 'none'],
  ];
}

/**
 * Before April 2024, pasta's AppArmor profile denies it the namespaces of another process, but not its own descriptors.
 * From August 2024 on, pasta closes those at its start.
 */
function spawnPasta(order: PastaOrder): ChildProcessByStdio<Writable, null, Readable> {
  const kinds = pastaLacks('leaked by parent') ? ['user', 'net'] : [];
  using opened = new DisposableStack();
  const namespaces = kinds.map((kind) => opened.adopt(openSync(`/proc/${order.pid}/ns/${kind}`, 'r'), closeSync));
  const target = kinds.length > 0 ? ['--userns', '/proc/self/fd/3', '--netns', '/proc/self/fd/4'] : [String(order.pid)];
  // It must outlast the SIGTERM of a stop, because the application may still need the network.
  const [file = '', ...steps] = [...enteringProgram(), 'shield', 'tie', 'exec', pastaProgram];
  const stdio: StdioOptions = ['pipe', 'ignore', 'pipe', ...namespaces];
  return spawn(file, [...steps, ...pastaArguments(order), ...target], { stdio, env: {} }) as ReturnType<
    typeof spawnPasta
  >;
}

export interface Pasta {
  /** Says how it ended. */
  ended: Promise<string>;
  /** The end of this process has the same effect. */
  kill(): void;
}

/** The gateway is the last thing that pasta configures. */
function hasGateway({ pid, uplink }: PastaOrder): boolean {
  if (!uplink.families.includes('IPv6')) return /^eth0\t0{8}\t/m.test(readOrEmpty(`/proc/${pid}/net/route`) ?? '');
  return /^0{32} 00 .* eth0$/m.test(readOrEmpty(`/proc/${pid}/net/ipv6_route`) ?? '');
}

/** Returns when the network has worked for `lastsMs`. Throws an Error with pasta's reason. */
export async function startPasta(order: PastaOrder, lastsMs: number): Promise<Pasta> {
  if (!existsSync(pastaProgram)) throw new Error('pasta is not installed');
  const child = spawnPasta(order);
  let output = '';
  child.stderr.on('data', (chunk: Buffer) => (output = `${output}${chunk}`.slice(-2_000)));
  const ended = once(child, 'close').then(
    ([code, signal]) => (signal ? `killed by ${signal}` : lastWords(output) || `exit code ${code}`),
    (error: Error) => error.message,
  );
  // Debian's AppArmor profile for pasta admits no signal from a unit that has a profile itself.
  const kill = (): void => void child.stdin.destroy();
  for (const untilMs = performance.now() + startMs; performance.now() < untilMs;) {
    const isReady = hasGateway(order);
    const reason = await Promise.race([ended, sleep(isReady ? lastsMs : pollMs, null)]);
    if (reason !== null) throw new Error(`pasta: ${reason}`);
    if (!isReady) continue;
    const routes = order.uplink.families.map((family) => routeThroughPasta(gateways[family]));
    await applyInNetwork(order.pid, routes).catch(async (error: Error) => {
      kill();
      throw new Error(`pasta: ${error.message}; ${await ended}`);
    });
    return { ended, kill };
  }
  kill();
  throw new Error(`pasta: not ready within ${startMs / 1_000}s`);
}

/** The line before the last one often has the cause. */
function lastWords(output: string): string {
  const lines = output.split('\n').map((line) => line.replace(/^[\d.]+: +/, '').trim());
  return lines.filter(Boolean).slice(-2).join('; ').slice(0, 250);
}
