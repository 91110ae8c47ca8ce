/** The flags for the options of an update. One table defines name, help text and parsing of every numeric option. */

import type { Command } from 'commander';
import { formatDuration, parseCount, parseDuration } from '../client/duration.ts';
import { defaultOptions, isShare, type RequestedOptions, type UpdateOptions } from '../cluster/update/options.ts';
import { ClusterError } from '../errors.ts';

type All = Required<UpdateOptions>;
type NumberOption = { [K in keyof All]: All[K] extends number ? K : never }[keyof All];

interface Flag {
  flag: string;
  unit: 'duration' | 'count' | 'count|percent';
  help: string;
}

/** Exhaustive by type: a numeric option without a flag does not compile. */
const flags: Record<NumberOption, Flag> = {
  healthTimeoutMs: {
    flag: 'health-timeout',
    unit: 'duration',
    help: 'time for a node to become healthy after its activation',
  },
  stabilizeTimeoutMs: { flag: 'stabilize-timeout', unit: 'duration', help: 'time for a healthy node to become stable' },
  trialMs: {
    flag: 'trial',
    unit: 'duration',
    help: 'time after the switch at which an uncommitted node rolls back automatically',
  },
  bootsMax: { flag: 'boots', unit: 'count', help: 'starts of the new release allowed before the node rolls back' },
  heartbeats: {
    flag: 'heartbeats',
    unit: 'count',
    help: 'consecutive heartbeats required for a node to count as stable',
  },
  maxLagEntries: {
    flag: 'max-lag',
    unit: 'count',
    help: 'Raft entries that a voter may lag and still count as caught up',
  },
  stageTimeoutMs: {
    flag: 'stage-timeout',
    unit: 'duration',
    help: 'time to stage one node: transfer, verification and self-test',
  },
  stageConcurrency: {
    flag: 'stage-concurrency',
    unit: 'count',
    help: 'nodes to stage at once; 0 means as many as the sources can serve',
  },
  drainTimeoutMs: { flag: 'drain-timeout', unit: 'duration', help: 'time for running tasks to finish' },
  gateTimeoutMs: {
    flag: 'gate-timeout',
    unit: 'duration',
    help: 'time to wait for quorum, Raft catch-up or leader handover before the update stops',
  },
  rollbackTimeoutMs: {
    flag: 'rollback-timeout',
    unit: 'duration',
    help: 'time for a node to roll back and become healthy again',
  },
  canaryMs: {
    flag: 'canary-for',
    unit: 'duration',
    help: 'like --canary, but resume automatically after this time; 0 waits for an operator',
  },
  max: { flag: 'max', unit: 'count', help: 'maximum number of nodes to update; 0 means all' },
  maxUnavailableWorkers: {
    flag: 'max-unavailable-workers',
    unit: 'count|percent',
    help: 'workers that may be out of service at once; voters are always updated one at a time',
  },
  maxFailedWorkers: {
    flag: 'max-failed-workers',
    unit: 'count',
    help: 'workers that may fail before the update stops',
  },
};

/** Counts that accept 0. */
const mayBeZero: readonly NumberOption[] = ['maxLagEntries', 'max', 'stageConcurrency', 'maxFailedWorkers'];

/** Adds the flags to a command. Only flags that were given are sent: the cluster has the defaults. */
export function addUpdateFlags<T extends Command>(command: T): T {
  for (const [name, { flag, unit, help }] of Object.entries(flags)) {
    const value = defaultOptions[name as NumberOption] ?? 0;
    const shown = unit === 'duration' ? formatDuration(value) : String(value);
    command.option(`--${flag} <${unit}>`, `${help} (default ${shown})`);
  }
  return command
    .option('--on-failure <abort|revert>', 'what happens to nodes already updated when one fails (default abort)')
    .option('--canary', 'pause after the first node until `updates resume` (default: no pause)')
    .option('--only <node...>', 'update only these nodes (default: all)')
    .option('--skip-offline', 'leave offline nodes for later if the quorum allows it (default: refuse)')
    .option(
      '--rehearse',
      'fully check the rollback target of every node before the first activation (default: quick checks only)',
    )
    .option(
      '--accept-downtime',
      'allow a cluster of two voters to lose quorum during a restart; one voter does not need it (default: refuse)',
    );
}

/** The options that were given, parsed. Throws ClusterError 'usage'. */
export function updateOptionsOf(given: Record<string, unknown>): RequestedOptions {
  const options: RequestedOptions = {};
  for (const [name, { flag, unit }] of Object.entries(flags)) {
    const text = given[camel(flag)];
    if (typeof text !== 'string') continue;
    if (name === 'maxUnavailableWorkers' && isShare(text)) {
      options.maxUnavailableWorkers = text;
      continue;
    }
    options[name as NumberOption] =
      unit === 'duration'
        ? parseDuration(text, `--${flag}`)
        : parseCount(text, `--${flag}`, mayBeZero.includes(name as NumberOption) ? 0 : 1);
  }
  const { onFailure, acceptDowntime } = given;
  if (onFailure === 'abort' || onFailure === 'revert') options.onFailure = onFailure;
  else if (onFailure !== undefined) {
    throw new ClusterError('usage', '--on-failure: invalid value', {
      seen: String(onFailure),
      wanted: 'abort or revert',
    });
  }
  if (acceptDowntime === true) options.acceptDowntime = true;
  // `canaryMs` has no effect without `canary`.
  if (given.canary === true || options.canaryMs !== undefined) options.canary = true;
  if (given.skipOffline === true) options.skipOffline = true;
  if (given.rehearse === true) options.rehearse = true;
  if (Array.isArray(given.only)) options.only = given.only.map(String);
  return options;
}

function camel(flag: string): string {
  return flag.replace(/-([a-z])/g, (_, letter: string) => letter.toUpperCase());
}
