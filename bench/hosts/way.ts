/** The interface of an update method. */
import type { Host, Ran } from '../../test/hosts/support/host.ts';
import type { Ground } from './hosts.ts';

/** Timeouts shared by all methods. */
export const patience = { healthSeconds: 20, soakSeconds: 3 };

export interface Build {
  /** Its directory in `builds`. */
  name: string;
  /** First 12 digits of the buildHash. */
  id: string;
}

export interface Way {
  name: string;
  /** The setup commands that the operator runs once. */
  commands: string[];
  /** The files that the operator writes and maintains. */
  files: string[];
  /** Prepares the hosts for this method. */
  prepare(ground: Ground): Promise<void>;
  /** Runs the update as a single operator command. */
  update(ground: Ground, build: Build): Promise<Ran>;
  /** Kills the processes that drive the update, as the out-of-memory killer would. */
  killController(ground: Ground): Promise<void>;
  /** Makes all hosts healthy before the next scenario. The scripted methods reinstall `build`. */
  repair(ground: Ground, build: Build): Promise<void>;
}

export const addresses = (hosts: Host[]): string[] => hosts.map(({ address }) => address);
