/**
 * Defects of released versions that break a promise in a mixed world and have since been fixed (CHANGELOG.md). An entry
 * matches one promise and one violation text, and only if that version acted. Any other violation fails the run.
 */
import { keys } from '../../src/base/store-keys.ts';
import { productMessages } from './product-messages.ts';
import { cannotStart } from './release-trees.ts';
import type { Host, Side, Violation, World } from './types.ts';

interface KnownDefect {
  name: string;
  /** A prefix of the affected version's name. */
  version: string;
  promise: string;
  /** The first group names the host, where one is named. */
  text: RegExp;
  /** Returns the version that is responsible. */
  by: (host: Host | null, world: World) => Side | null | undefined;
  /** The cause and the fix. */
  why: string;
}

const byCommand = (host: Host | null): Side | null | undefined => host?.acted.verb;
const byGuard = (host: Host | null): Side | null | undefined => host?.acted.guard;
const byDaemon = (host: Host | null): Side | undefined => host?.daemon?.side;
/** The guard of a host that has a release with a damaged entry point. */
const byGuardOfDamagedHost = (host: Host | null): Side | null | undefined =>
  host !== null && [...host.rotten.keys()].some((hash) => cannotStart(host, hash)) ? byGuard(host) : null;
/** The guard that performed the probation rollback on such a host. */
const byProbationRollback = (host: Host | null): Side | null | undefined =>
  host !== null && [...host.rotten.keys()].some((hash) => cannotStart(host, hash)) ? host.probationRollback?.by : null;
/** The guard of a host whose build is on probation. */
const byLenientGuard = (host: Host | null): Side | null | undefined =>
  host !== null && host.disk.find('/probation.json') !== null ? byGuard(host) : null;
/** The leader, for defects where it fails to help the named host. */
const byLeader = (_host: Host | null, world: World): Side | undefined =>
  world.hosts.find((host) => host.daemon?.leadership?.isLeader() === true)?.daemon?.side;
/** The daemon of a host that stored an epoch that never existed. */
const byInvalidEpoch = (host: Host | null, world: World): Side | undefined => {
  const kept = host?.disk.find('/data/epoch.json');
  const epoch = kept?.kind === 'file' ? (JSON.parse(kept.text || '{}') as { epoch?: number }).epoch : 0;
  return (epoch ?? 0) > Number(world.store.get(keys.epoch)?.value ?? 0) ? byDaemon(host) : undefined;
};

const known: KnownDefect[] = [
  // Either of the two voters may be the one without a voter hold.
  ...[
    /^(\S+) stops for hand-\S+(, the voter hold belongs to | while )/,
    /^\S+ stops for hand-\S+ while (\S+) is on trial$/,
  ].map((text) => ({
    name: 'two manual activations',
    version: '0.1.0',
    promise: 'P1',
    text,
    by: byCommand,
    why: 'a manual activation took no voter hold, so two voters could stop at once; 0.4.0 has the hold',
  })),
  {
    name: 'a voter hold that its holder does not know',
    version: '0.1.0',
    promise: 'liveness',
    text: /^a voter hold remains: .*"nodeId":"([^"]+)"/,
    by: byDaemon,
    why: 'a voter that rolled back to this version needs `node clear-hold`; 0.4.0 releases its hold',
  },
  {
    name: 'a needless restart',
    version: '0.1.0',
    promise: 'P1',
    text: /^\S+ stops for u-\S+ while (\S+) is out of service$/,
    by: (host: Host | null): Side | null | undefined => host?.acted.needlessRestart,
    why: 'a rollback restarted a node that ran its known-good release already, when the leader had gone on',
  },
  ...['0.1.0', '0.4.0', '0.5.0'].map((version) => ({
    name: 'a repeated activation uses up the only start',
    version,
    promise: 'liveness',
    text: /^\S+ does not run the closing build$/,
    by: (_host: Host | null, { hosts, options }: World) =>
      options.bootsMax === 1 ? hosts.find(({ acted }) => acted.repeatedRestart)?.acted.repeatedRestart : null,
    why: 'its restart could arrive just after the first one; the supervisor of 0.6.0 drops it',
  })),
  {
    name: 'a committed release with a damaged entry point',
    version: '0.1.0',
    promise: 'liveness',
    // The check may run between two starts or during one.
    text: /^(\S+) (?:runs no daemon|is not healthy: has not joined yet.*)$/,
    by: byGuardOfDamagedHost,
    why: 'the guard did not verify a committed release that never became healthy, and preferred damaged code to the release that it last rolled back from',
  },
  ...[
    { promise: 'P10', text: /^(\S+) rolled back from local damage, and the release is quarantined for it$/ },
    { promise: 'record', text: /^(\S+) runs \S+, the records say \S+$/ },
  ].map((one) => ({
    name: 'a build blamed for one bad disk',
    version: '0.1.0',
    ...one,
    by: byProbationRollback,
    why: 'the guard did not verify a release before a probation rollback',
  })),
  {
    name: 'a committed build that never stays up',
    version: '0.1.0',
    promise: 'liveness',
    text: /^(\S+) (?:runs no daemon|is not healthy: .*)$/,
    by: byLenientGuard,
    why: 'the guard counted starts since the release was last healthy, so a briefly healthy release reset the count',
  },
  {
    name: 'an update waits for a voter with a damaged entry point',
    version: '0.1.0',
    promise: 'liveness',
    text: /^update \S+ is running: /,
    by: (_host, world) =>
      world.hosts.some((host) => byGuardOfDamagedHost(host) && !host.daemon) ? byLeader(null, world) : null,
    why: 'its guard did not hash what does not start, as above, and no other voter stops without it',
  },
  {
    name: 'any epoch is accepted',
    version: '0.1.0',
    promise: 'P6',
    text: /^(\S+) took epoch \d+, which never existed/,
    by: byCommand,
    why: 'a mistyped epoch was stored; 0.4.0 checks epochs against the store',
  },
  {
    name: 'a revert waits for a node that rolled back automatically',
    version: '0.1.0',
    promise: 'liveness',
    text: /^update \S+ is reverting: .*"(?:kind":"commit"|what":"commit )/,
    by: byLeader,
    why: 'the leader requested a commit from a node that had already rolled back to the target of the revert',
  },
  {
    name: 'an epoch that never existed is kept',
    version: '0.1.0',
    promise: 'liveness',
    text: /^update \S+ is \w+: .*"nodeId":"([^"]+)"/,
    by: byInvalidEpoch,
    why: 'such an epoch locks out every leader permanently; 0.4.0 discards it automatically',
  },
  {
    name: 'no verification before a commit',
    version: '0.1.0',
    promise: 'P7',
    text: /^(\S+) commits \S+ .* has the wrong content$/,
    by: byCommand,
    why: 'a commit did not verify its release; 0.4.0 does',
  },
  {
    name: 'no periodic verification',
    version: '0.1.0',
    promise: 'P7',
    text: /^(\S+) runs \S+, which is damaged/,
    by: byDaemon,
    why: 'a node never verified its own release; 0.4.0 does so every hour',
  },
  ...[byGuard, (host: Host | null): Side | null | undefined => host?.acted.rollback].map((by) => ({
    name: 'a rollback to a damaged release',
    version: '0.1.0',
    promise: 'P7',
    text: /^(\S+) starts \S+ .*; it rolled back, and /,
    by,
    why: 'neither the guard nor `node rollback` verified the rollback target; 0.4.0 does',
  })),
  {
    name: 'the leader does not repair damage',
    version: '0.1.0',
    promise: 'liveness',
    text: new RegExp(`^(\\S+) is not healthy: releases/\\S+ ${productMessages.damagedRelease.text}`),
    by: byLeader,
    why: 'the leader did not restage a release that a node reported as damaged; 0.4.0 does',
  },
  {
    name: 'an internal error retried for ever',
    version: '0.1.0',
    promise: 'P8',
    text: /^\S+ still runs after \d+ ms of an internal error$/,
    by: byLeader,
    why: 'an internal error was treated as a timeout of the store or a peer; 0.4.0 ends the update',
  },
  {
    name: 'a voter left in the middle by an internal error',
    version: '0.1.0',
    promise: 'P1',
    text: /^\S+ stops for hand-\S+ while \S+ is (?:out of service|on trial)$/,
    by: (_host: Host | null, world: World): Side | undefined =>
      world.ownFault === '' ? undefined : byLeader(null, world),
    why: 'such a voter had no voter hold, so another could be stopped manually before its guard rolled it back',
  },
  {
    name: 'a record that cannot be read',
    version: '0.1.0',
    promise: 'P8',
    text: /^an unreadable record is reported as internal: the update's record is not JSON$/,
    by: byLeader,
    why: 'it was reported as an internal error, without a remedy; 0.4.0 asks for an operator',
  },
];

/** Returns the name of the known defect behind a violation, or null. Call it immediately after the violation. */
export function findKnownDefect(world: World, { promise, text }: Violation): string | null {
  const found = known.find((one) => {
    const words = one.promise === promise ? one.text.exec(text) : null;
    if (words === null) return false;
    const host = words[1] === undefined ? null : world.host(words[1]);
    return one.by(host, world)?.name.startsWith(one.version) === true;
  });
  return found?.name ?? null;
}
