/** What the world of services tells the stories of moves, and asks them. Other stories have none of it. */
import type { ServiceGuardDeps, SnapshotRunner } from '../../src/guard/service/ports.ts';
import type { InstanceCommand } from '../../src/services/messages.ts';
import type { Proc } from '../world/scheduler.ts';

/** The world's own types are parameters, because it imports this one. */
export interface Moves<Instance, Daemon> {
  /** Returns the guard's port for one boot. */
  tasksOf(instance: Instance, proc: Proc, guard: () => ServiceGuardDeps): SnapshotRunner;
  /** A process, a job or a run starts, and writes at once. */
  starts(instance: Instance, what: string): void;
  /** Sees every command before the daemon does. */
  receives(daemon: Daemon, service: string, command: InstanceCommand, request: object): void;
  /** The proxy has another route, which every request that waits there meets. */
  routed(instance: Instance): void;
  diskChanged(instance: Instance, change: string, path: string): void;
  /** The host has removed the service, and deleted its state directory. */
  deletes(instance: Instance): void;
  /** The service has moved away from this host, and has not returned. */
  hasLeft(instance: Instance): boolean;
}
