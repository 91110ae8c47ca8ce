/** What the story of a reboot needs from a world. nodes.ts and services.ts each provide it. */

import type { RebootHost } from '../../src/agent/services/commands/reboot.ts';
import type { Journal } from '../../src/cluster/journal/journal.ts';
import type { RollingUpdater } from '../../src/cluster/updater.ts';
import type { RebootCommand } from '../../src/ports/reboots.ts';
import type { Proc } from '../world/scheduler.ts';
import type { Violation, World } from '../world/types.ts';

/** The leader sends a command, root accepts a reboot, or the host boots again. */
export type Moment = RebootCommand['does'] | 'accepted' | 'boots';

/** Begins a fault of `ms`, and returns what ends it, if anything must. */
export type Fault = (hostId: string, ms: number) => (() => void) | undefined;

export interface Leader {
  proc: Proc;
  updater: RollingUpdater;
  journal: Journal;
}

export interface Cluster {
  world: Pick<World, 'sched' | 'trace' | 'store' | 'net' | 'violate'>;
  hostIds: string[];
  outcomes: Record<string, number>;
  faults: [name: string, begin: Fault][];
  /** Takes so many of the others away that a quorum depends on the host, at the last moment that can be noticed. */
  lastVote: [at: Moment, begin: Fault];
  violation(): Violation | null;
  leader(): Leader | null;
  /** Null while the host is off. */
  bootIdOf(hostId: string): string | null;
  /** Whether there is a store and a leader without this host. */
  canSpare(hostId: string): boolean;
  /** Whether its daemon and all its services are healthy. */
  isHealthy(hostId: string): boolean;
  /** Runs the world's own checkers when root accepts a reboot. */
  accepted(hostId: string, updateId: string): void;
  /** Returns the function that boots the host. Nothing else does. */
  shutDown(hostId: string): () => void;
  /** Keeps the host's services from becoming healthy, until the returned function is called. */
  hinder?(hostId: string): ReturnType<Fault>;
  /** Runs once a second. */
  tick(): void;
  /** Returns the first thing that is not at rest, or ''. */
  findPending(): string;
}

/** The hosts' operating systems, as the worlds see them. */
export interface Machines {
  /** All hosts have recovered from their faults. Any host matters to a reboot, as a voter, a member or a relief. */
  readonly isCalm: boolean;
  /** Notes a fault that begins now, or that still has an effect. */
  disturb(forMs: number): void;
  /** Until they have, it only counts an exemption. */
  violateIfCalm(promise: string, text: string): void;
  readonly onMoment: ((moment: Moment, hostId: string) => void)[];
  reach(moment: Moment, hostId: string): void;
  portOf(hostId: string): Omit<RebootHost, 'quorumCheck'>;
}

export const commandTimeoutMs = 30_000;

/** The names under which the faults of the network know the commands. */
export const commandNames = { inspect: '', hold: 'drain', release: 'drain', reboot: 'activate' } as const;
