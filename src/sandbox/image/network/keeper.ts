/**
 * The keeper connects the network of one command of an image to the host (design/images.md#its-own-network). The entering
 * program starts it in the host's namespaces, and waits for its answer on standard input. If the keeper dies, the kernel
 * kills the command.
 * - pasta.ts, uplink.ts: other machines. netlink.ts, old-pasta.ts and ipv6-bridge.ts make up for pasta's weaknesses
 * - bypass/: TCP with other machines, if pasta is old
 * - door.ts: from the host's loopback to the image
 * - passages.ts: from the image to the host's loopback
 * - inner-sockets.ts, streams.ts: what the relays share
 */

import { readlinkSync, rmSync, symlinkSync, writeSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { namesIn, orElse, quietly, readOrEmpty } from '../../../base/files.ts';
import { bypassWorks, hasOldPasta, keeperName, type NetworkPlan } from '../../../services/network.ts';
import { cannotEnter } from '../program.ts';
import { followEveryMs, followHost, type ResolverCopy } from '../resolver-files.ts';
import { Bypass } from './bypass/bypass.ts';
import { Door } from './door.ts';
import { type InnerSockets, openInnerSockets } from './inner-sockets.ts';
import { bridgeIpv6 } from './ipv6-bridge.ts';
import { announceIpv6 } from './old-pasta.ts';
import { loopbackResolvers, openPassage, openResolver } from './passages.ts';
import { type Pasta, startPasta } from './pasta.ts';
import { createStreams, type Streams } from './streams.ts';
import { type Family, findUplink, type Uplink } from './uplink.ts';

export interface KeeperOrder extends Omit<NetworkPlan, 'keeper'> {
  /** Tells the guard that a failure of this release may be pasta's. */
  lossMark: { path: string; release: string };
  /** The keeper updates them when the host's files change. Default: none. */
  resolverCopies?: ResolverCopy[];
}

interface Kept {
  order: KeeperOrder;
  /** The image's main process. */
  pid: number;
  sockets: InnerSockets;
  streams: Streams;
  /** Undefined until the host has an uplink. Null if pasta carries TCP. */
  bypass?: Bypass | null;
  /** Ends the process. */
  fail(error: Error): void;
}

/** pasta and the protocols for which it was started. A host without an uplink needs none. */
type Link = { pasta: Pasta; uplink: Uplink } | null;

/** After this many failures in a row, the keeper ends, and the process restarts. */
const failuresMax = 5;
const retryMs = 200;
/** A pasta that has run for this long ends a row of failures. */
const stableMs = 2_000;
/** pasta builds its own sandbox after it has configured the network, and reports no success. */
const probeMs = 300;
/** At a boot, an address may arrive after the service has started. */
const uplinkPollMs = 5_000;
/** For how long a stop keeps new requests away from a process that still listens. */
const stoppingMs = 5_000;
const lastProcessPollMs = 10;
/** The time for the last bytes of a connection, once the image has no process left. */
const flushMs = 2_000;

const log = (text: string): void => quietly(() => writeSync(2, `claudecluster: ${text}\n`));

function markLoss({ lossMark: { path, release } }: KeeperOrder): void {
  quietly(() => {
    rmSync(path, { force: true });
    symlinkSync(release, path);
  });
}

/** Returns null if pasta needs none, or the kernel refuses it. A stored release must start on such a host too. */
async function openBypass({ order, pid, sockets, streams, fail }: Kept, families: Family[]): Promise<Bypass | null> {
  if (!hasOldPasta()) return null;
  const bypass = await Bypass.open(pid, sockets, streams, families).catch(({ message }: Error) => message);
  if (typeof bypass === 'string') {
    log(`TCP cannot bypass this host's old pasta (${bypass}), which may damage answers; install a newer \`passt\``);
    return null;
  }
  void bypass.packets.ended.then((reason) => fail(new Error(`claudecluster-packets ${reason}`)));
  await Promise.all(order.published.map((pair) => bypass.publish(pair)));
  if (order.reach === 'probe') log(bypassWorks);
  return bypass;
}

async function connectOutside(kept: Kept): Promise<Link> {
  const { order, pid, sockets } = kept;
  const uplink = order.reach === 'copy' ? null : findUplink();
  // The probe's answer must still hold when the host has an address.
  if (uplink === null && order.reach === 'probe') kept.bypass = await openBypass(kept, ['IPv4']);
  if (uplink === null) return null;
  try {
    if (kept.bypass === undefined) kept.bypass = await openBypass(kept, uplink.families);
    await kept.bypass?.carry(uplink.families);
    const tcp = kept.bypass ? 'bypassed' : order.published;
    const pasta = await startPasta({ pid, uplink, tcp }, order.reach === 'probe' ? probeMs : 0);
    if (!kept.bypass && order.published.length > 0 && uplink.families.includes('IPv6')) void announceIpv6(sockets);
    return { uplink, pasta };
  } catch (thrown) {
    markLoss(order);
    throw thrown;
  }
}

/** Resolves when the host has a protocol that the link lacks. */
async function whenUplinkGrows(link: Link, signal: AbortSignal): Promise<null> {
  const known = link?.uplink.families ?? [];
  for (;;) {
    await sleep(uplinkPollMs, undefined, { signal });
    if (orElse(() => findUplink(), null)?.families.some((family) => !known.includes(family))) return null;
  }
}

/** Replaces a pasta that has ended, until `signal` aborts. Throws an Error if it keeps failing. */
async function keepLink(kept: Kept, first: Link, signal: AbortSignal): Promise<void> {
  const { order } = kept;
  let link = first;
  for (let failures = 0; order.reach === 'outside';) {
    const sinceMs = performance.now();
    const round = new AbortController();
    const reason = await Promise.race([whenUplinkGrows(link, round.signal), ...(link ? [link.pasta.ended] : [])]);
    round.abort();
    if (signal.aborted) return;
    if (reason === null) {
      log('the host has a new kind of address; starting pasta again, which ends outgoing connections');
      link?.pasta.kill();
      await link?.pasta.ended;
    } else {
      markLoss(order);
      failures = performance.now() - sinceMs < stableMs ? failures + 1 : 1;
      if (failures >= failuresMax) throw new Error(`pasta: ${reason}`);
      log(`pasta has ended (${reason}), and with it the outgoing connections; starting it again`);
    }
    await sleep(Math.max(0, failures - 1) * retryMs);
    if (signal.aborted) return;
    link = await connectOutside(kept);
  }
}

/** Opens the host's name servers on loopback, and from then on follows the host's changes. Never rejects. */
async function followResolver({ order, sockets, streams }: Kept): Promise<void> {
  const updateCopies = followHost(order.resolverCopies ?? [], order.domains);
  const opened = new Set<string>();
  const openNew = async (): Promise<void> => {
    const servers = order.reach === 'outside' ? loopbackResolvers(readOrEmpty('/etc/resolv.conf') ?? '') : [];
    const added = servers.filter((address) => !opened.has(address));
    for (const address of added) opened.add(address);
    await Promise.all(added.map((address) => openResolver(sockets, streams, address)));
  };
  await openNew();
  setInterval(() => void openNew().then(updateCopies), followEveryMs).unref();
}

/** The children of the main process get time to stop, and may need their database for that. */
async function waitUntilUnused(network: string, { sockets, streams, bypass }: Kept): Promise<void> {
  const own = [sockets.pid, bypass?.packets.pid];
  const isInside = (pid: string): boolean => orElse(() => readlinkSync(`/proc/${pid}/ns/net`), '') === network;
  const isOfImage = (name: string): boolean => /^\d+$/.test(name) && !own.includes(Number(name)) && isInside(name);
  const findInside = (): string | undefined => namesIn('/proc').find(isOfImage);
  for (let pid = findInside(); pid !== undefined; pid = findInside()) {
    while (isInside(pid)) await sleep(lastProcessPollMs);
  }
  const untilMs = performance.now() + flushMs;
  while (streams.isBusy() && performance.now() < untilMs) await sleep(lastProcessPollMs);
}

/**
 * Returns the exit code once the image has no process left. The caller must exit then.
 * @param args a `KeeperOrder` as JSON, and the id of the main process
 */
export async function keepNetwork([json = '', mainPid]: string[]): Promise<number> {
  // An entrypoint may run `pkill node`, and `service-stop` looks for this name.
  process.title = keeperName;
  const order = JSON.parse(json) as KeeperOrder;
  const pid = Number(mainPid);
  const doors: Door[] = [];
  for (const name of ['SIGHUP', 'SIGINT', 'SIGQUIT', 'SIGUSR1', 'SIGUSR2']) process.on(name, () => {});
  process.on('SIGTERM', () => {
    for (const door of doors) door.shut(stoppingMs);
  });

  const network = orElse(() => readlinkSync(`/proc/${pid}/ns/net`), null);
  // The entering program has failed, and said why.
  if (network === null) return 1;
  const sockets = openInnerSockets(pid);
  const streams = createStreams();
  const failed = Promise.withResolvers<never>();
  failed.promise.catch(() => {});
  const kept: Kept = { order, pid, sockets, streams, fail: failed.reject };
  const ended = new AbortController();
  const mainEnded = sockets.ended.finally(() => ended.abort());
  mainEnded.catch(() => {});
  const openLoopback = async (): Promise<void> => {
    await Promise.all(order.passages.map((passage) => openPassage(sockets, streams, passage)));
    await followResolver(kept);
  };
  let link: Link;
  try {
    [link] = await Promise.all([connectOutside(kept), openLoopback()]);
  } catch (thrown) {
    if (!ended.signal.aborted) log(`${cannotEnter}: ${(thrown as Error).message}`);
    quietly(() => writeSync(0, 'f'));
    // An earlier exit would kill the entering program before it has set its exit code.
    await mainEnded.catch(() => {});
    return 1;
  }
  quietly(() => writeSync(0, 'r'));
  if (order.door !== null) doors.push(new Door(sockets, streams, { host: order.door, image: order.port }));
  doors.push(...order.furtherDoors.map((pair) => new Door(sockets, streams, pair)));
  const bridged = link?.uplink.families.length === 2 ? order.published : [];
  for (const port of new Set(bridged.map(({ image }) => image)))
    bridgeIpv6(sockets, streams, pid, port).catch(({ message }: Error) =>
      log(`IPv6 clients cannot reach port ${port} of the image (${message}); make it listen on [::]`),
    );

  try {
    await Promise.race([mainEnded, failed.promise, keepLink(kept, link, ended.signal).then(() => mainEnded)]);
  } catch (thrown) {
    markLoss(order);
    log(`the image has lost its network (${(thrown as Error).message}); ending the process`);
    return 1;
  }
  for (const door of doors) door.close();
  await waitUntilUnused(network, kept);
  return 0;
}
