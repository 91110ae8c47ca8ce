/** A model of a service's data: a directory is the set of the acknowledged writes that it has. */

import type { Instance } from '../services/types.ts';
import { existsSync } from '../world/fs-shim.ts';

/** The identity of the set stands for the directory's inode. */
export type Directory = Set<number>;

/** Every directory with a service's data has this write, which precedes the story. */
export const firstWrite = 0;

/** What one host has of one service. Each change is durable at once. */
export interface HostData {
  state: Directory;
  /** The result of the latest hot pass. */
  partial: Directory | null;
  /** By id. `restored` is the directory that a swap to 'restored' gives the service. */
  aside: Map<string, { directory: Directory; restored: Directory }>;
  /** What a survey reports until the operator has corrected it. */
  obstacle: 'no space' | 'other variables' | null;
}

export class SimData {
  /** By service. */
  readonly acknowledged = new Map<string, number[]>();
  private readonly hosts = new Map<Instance, HostData>();
  private writeCount = 0;

  on(instance: Instance): HostData {
    const data = this.hosts.get(instance) ?? { state: new Set(), partial: null, aside: new Map(), obstacle: null };
    this.hosts.set(instance, data);
    return data;
  }

  provision(instance: Instance): void {
    this.on(instance).state.add(firstWrite);
    this.acknowledged.set(instance.service, [firstWrite]);
  }

  write(instance: Instance): void {
    this.writeCount += 1;
    this.on(instance).state.add(this.writeCount);
    this.acknowledged.get(instance.service)?.push(this.writeCount);
  }

  /** Returns how many acknowledged writes the directory lacks. */
  countMissing(service: string, directory: Directory | undefined): number {
    return (this.acknowledged.get(service) ?? []).filter((write) => !directory?.has(write)).length;
  }
}

/** The units' `ConditionPathExists`, which needs no guard. */
export const hasSealFile = ({ base }: Instance): boolean => existsSync(`${base}/sealed`);

/** Returns the name of a process or a run that can write now. */
export function findWriter({ web, replicas, runs }: Instance): string | undefined {
  const [writer] = [...web.apps.keys(), ...replicas.running.keys(), ...runs.running.keys()];
  return writer;
}
