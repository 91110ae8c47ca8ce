/** The interface of an update method. */
import type { Host, Ran } from '../../test/hosts/support/host.ts';
import type { Testbed } from './hosts.ts';

/** Timeouts shared by all methods. */
export const methodTimeouts = { healthSeconds: 20, soakSeconds: 3 };

export interface Build {
  /** Its directory in `builds`. */
  name: string;
  /** First 12 digits of the buildHash. */
  id: string;
}

export interface UpdateMethod {
  /** For --only. */
  id: string;
  name: string;
  /** The setup commands that the operator runs once. */
  commands: string[];
  /** The files that the operator writes and maintains. */
  files: string[];
  /** Prepares the hosts for this method. */
  prepare(ground: Testbed): Promise<void>;
  /** Waits for work that a restart causes in the background, and that a cluster in service has behind it. */
  untilIdle?(): Promise<void>;
  /** Runs the update as a single operator command. */
  update(ground: Testbed, build: Build): Promise<Ran>;
  /** Kills the processes that drive the update, as the out-of-memory killer would. */
  killController(ground: Testbed): Promise<void>;
  /** Makes all hosts healthy before the next scenario. The scripted methods reinstall `build`. */
  repair(ground: Testbed, build: Build): Promise<void>;
}

export const addresses = (hosts: Host[]): string[] => hosts.map(({ address }) => address);
