/**
 * A fleet of hosts on one bridge. Each fleet has its own namespaces, so fleets can run concurrently and leave nothing
 * behind.
 */
import { execFileSync, spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { undoAfterPart } from '../../../scripts/checks/leftovers.js';
import { groupsToSweep } from './control-groups.ts';
import { createHost, type Host } from './host.ts';
import { hostTree } from './tree.ts';

export interface Fleet {
  hosts: Host[];
  /** A Node.js wrapper that runs a client in the hosts' network. */
  nodeInLan: string;
  /** The beginning of a command line that runs any program there. */
  inLan: string[];
  /** Boots one more machine, `laptop` at 10.77.0.201, which is none of `hosts`. */
  addLaptop(): Promise<Host>;
  /** Drops packets between two hosts until `heal`. With `out`, drops only those from `one`. */
  cut(one: Host, other: Host, way?: 'both' | 'out'): void;
  /** Blocks incoming and outgoing connections to `port` on `one` until `heal`. */
  shut(one: Host, port: number): void;
  heal(one: Host): void;
  /** Deletes all its nftables rules, as a real boot does. A test host's network outlives its boots. */
  flushRules(one: Host): void;
  stop(): Promise<void>;
}

const ip = (...args: string[]): void => void execFileSync('ip', args, { stdio: ['ignore', 'ignore', 'pipe'] });

export interface FleetOptions {
  /** Directory that the hosts see as /packages. */
  packages: string;
  /** See HostOptions. */
  diskMiB?: number | undefined;
  plainDisk?: boolean | undefined;
  privateNetworks?: boolean | undefined;
  /** How hosts address each other: 10.77.0.1 (default), [fd77::1], or host1.example. */
  by?: keyof typeof addressBy | undefined;
  /** Additional Debian packages to install. */
  also?: string[] | undefined;
  /** The Debian of each host. Default: that of `hostTree`. */
  debians?: string[];
}

const addressBy = {
  ipv4: (number: number) => `10.77.0.${number}`,
  ipv6: (number: number) => `[fd77::${number}]`,
  name: (number: number) => `host${number}.example`,
};

/** /etc/hosts as Debian's installer writes it, plus the other hosts. `own` is 0 for a client outside the fleet. */
function hostsFile(count: number, own: number): string {
  const line = (number: number): string =>
    `${number === own ? '127.0.1.1' : addressBy.ipv4(number)} ${addressBy.name(number)} host${number}\n`;
  return `127.0.0.1 localhost\n${Array.from({ length: count }, (_, at) => line(at + 1)).join('')}`;
}

/** Boots `count` hosts, host1 and so on. */
export async function startFleet(
  count: number,
  { packages, diskMiB, plainDisk, privateNetworks, also, debians, by = 'ipv4' }: FleetOptions,
): Promise<Fleet> {
  const id = `cc${randomBytes(2).toString('hex')}`;
  const dir = mkdtempSync(join(tmpdir(), `claudecluster-hosts-${id}-`));
  const lan = `${id}-lan`;
  // Clean up the fleet however this process exits.
  const sweep = fileURLToPath(new URL('sweep.sh', import.meta.url));
  undoAfterPart(sweep, id, dir, ...groupsToSweep);
  const keeper = spawn(sweep, [id, dir, ...groupsToSweep], { detached: true, stdio: ['pipe', 'ignore', 'ignore'] });
  const hosts: Host[] = [];
  const others: Host[] = [];
  const spaces = [lan];
  const nodeInLan = join(dir, 'node-in-lan');
  const connectTo = (space: string, port: string, number: number): void => {
    spaces.push(space);
    ip('netns', 'add', space);
    ip('-n', space, 'link', 'add', 'eth0', 'type', 'veth', 'peer', 'name', port, 'netns', lan);
    ip('-n', lan, 'link', 'set', port, 'master', 'br0', 'up');
    ip('-n', space, 'address', 'add', `10.77.0.${number}/24`, 'dev', 'eth0');
    ip('-n', space, 'address', 'add', `fd77::${number}/64`, 'dev', 'eth0', 'nodad');
    ip('-n', space, 'link', 'set', 'eth0', 'up');
    ip('-n', space, 'link', 'set', 'lo', 'up');
  };
  const stop = async (): Promise<void> => {
    await Promise.all([...hosts, ...others].map((host) => host.stop().catch(() => undefined)));
    for (const space of spaces) {
      try {
        ip('netns', 'delete', space);
      } catch {
        // It was never made.
      }
    }
    rmSync(dir, { recursive: true, force: true });
    keeper.stdin.end();
  };
  try {
    ip('netns', 'add', lan);
    ip('-n', lan, 'link', 'add', 'br0', 'type', 'bridge');
    ip('-n', lan, 'link', 'set', 'br0', 'up');
    for (let number = 1; number <= count; number += 1) {
      const name = `host${number}`;
      connectTo(`${id}-${name}`, `v${number}`, number);
      const names = by === 'name' ? hostsFile(count, number) : undefined;
      const tree = await hostTree(also, debians?.[number - 1]);
      const address = addressBy[by](number);
      hosts.push(
        createHost({ fleet: id, name, address, dir, tree, packages, names, diskMiB, plainDisk, privateNetworks }),
      );
    }
    const client = `${id}-client`;
    connectTo(client, 'v0', 200);
    writeFileSync(join(dir, 'hosts'), hostsFile(count, 0));
    // The mount is private, because `ip netns exec` creates a mount namespace.
    const inLan = `mount --bind ${join(dir, 'hosts')} /etc/hosts && exec ${process.execPath} "$@"`;
    writeFileSync(nodeInLan, `#!/bin/sh\nexec ip netns exec ${client} sh -c '${inLan}' sh "$@"\n`, { mode: 0o755 });
    await Promise.all(hosts.map((host) => host.boot()));
  } catch (thrown) {
    await stop();
    throw thrown;
  }
  // This machine's nft may be older than the host's, and 1.0 crashes on the sets of 1.1.
  const nft = (host: Host, rule: string): void =>
    ip('netns', 'exec', `${id}-${host.name}`, 'chroot', host.tree, 'nft', rule);
  const filter = (one: Host): void => {
    nft(one, 'add table inet cut');
    nft(one, 'add chain inet cut in { type filter hook input priority 0; }');
    nft(one, 'add chain inet cut out { type filter hook output priority 0; }');
  };
  return {
    hosts,
    nodeInLan,
    inLan: ['ip', 'netns', 'exec', `${id}-client`],
    async addLaptop() {
      connectTo(`${id}-laptop`, 'v201', 201);
      const names = hostsFile(count, 0);
      const laptop = createHost({
        fleet: id,
        name: 'laptop',
        address: addressBy.ipv4(201),
        dir,
        tree: await hostTree(also),
        packages,
        names,
      });
      others.push(laptop);
      await laptop.boot();
      return laptop;
    },
    shut(one, port) {
      filter(one);
      for (const way of ['in', 'out']) nft(one, `add rule inet cut ${way} tcp dport ${port} drop`);
    },
    cut(one, other, way = 'both') {
      filter(one);
      if (way === 'both') nft(one, `add rule inet cut in ip saddr ${other.address} drop`);
      nft(one, `add rule inet cut out ip daddr ${other.address} drop`);
    },
    heal: (one) => nft(one, 'delete table inet cut'),
    flushRules: (one) => nft(one, 'flush ruleset'),
    stop,
  };
}
