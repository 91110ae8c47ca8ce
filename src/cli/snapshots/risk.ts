/** What a lost server costs with the settings of a `snapshots setup`. */

import { commandOf, type Scope } from '../../client/services/snapshot-calls.ts';
import type { SnapshotCalls } from '../../deploy/snapshots/api.ts';
import { longestGapMs } from '../../services/cron.ts';

/** The time that a round itself may take, ms. */
const roundMs = 30_000;
const hourMs = 3_600_000;

function lengthText(ms: number): string {
  const units = { second: 1_000, minute: 60_000, hour: hourMs };
  const unit = ms < 120_000 ? 'second' : ms < hourMs ? 'minute' : 'hour';
  const count = Math.ceil(ms / units[unit]);
  return `${count} ${unit}${count === 1 ? '' : 's'}`;
}

/** `atRiskMs` is that of the host with the longest pause between its saves. */
export function describeRisk(
  scope: Scope,
  { at, rounds, hosts, hasRedis, hasDump }: SnapshotCalls['setup']['result'],
): { atRiskMs: number; text: string } {
  const setup = (flag: string): string => commandOf(scope, `snapshots setup ${scope.service} ${flag}`);
  const ofSnapshots = longestGapMs(at, Date.parse(scope.ctx.clock.wallIso()));
  const allHaveRounds = rounds?.everyMs && !hosts.some((host) => host.rounds?.state === 'outdated');
  const atRiskMs = Math.min(ofSnapshots, allHaveRounds ? rounds.everyMs + roundMs : Infinity);
  const sentences = [`If the server is lost, you lose up to ${lengthText(atRiskMs)} of writes.`];
  if (atRiskMs < ofSnapshots) {
    sentences.push('That holds once the first round has ended, which starts now.');
    if (hasRedis && atRiskMs < hourMs)
      sentences.push(`Redis loses up to ${lengthText(Math.min(hourMs, ofSnapshots))}.`);
    if (hasDump)
      sentences.push(`Only snapshots run \`snapshots.dump\`, so its data loses up to ${lengthText(ofSnapshots)}.`);
  }
  if (ofSnapshots > hourMs) {
    // A leader of 0.9.0 has no rounds.
    if (hasDump || rounds === undefined) sentences.push(`To save hourly: ${setup('--at @hourly')}`);
    else if (rounds.everyMs === 0) sentences.push(`To save every minute: ${setup('--every 1m')}`);
  }
  return { atRiskMs, text: sentences.join(' ') };
}
