/** The flags and help texts that all commands which change a service share. */

import { isPartName, partNameRule } from '../../base/service-names.ts';
import { verboseHelp } from '../../client/show-progress.ts';
import type { DeployOptions } from '../../deploy/service-api.ts';
import { ClusterError } from '../../errors.ts';
import type { CliCommand } from '../register.ts';
import { withGlobals, withVia } from '../register.ts';
import type { RolloutOptions } from '../rollout.ts';
import { updateOptionsOf } from '../update-flags.ts';

export interface ChangeOptions extends RolloutOptions {
  again?: boolean;
  canaryShare?: string;
  ignoreErrors?: boolean;
  acceptDowntime?: boolean;
  membersChanged?: boolean;
  takeDomain?: boolean;
  skipSnapshot?: boolean;
  skipRehearsal?: boolean;
  acceptBreaking?: boolean;
  answer?: string;
  keepData?: boolean;
  acceptOld?: boolean;
  acceptEmptyData?: boolean;
  acceptHidden?: boolean;
  summary?: string;
  process?: string;
}

export function withChangeFlags(command: CliCommand, ...exampleLines: string[]): CliCommand {
  return withVia(withGlobals(command))
    .option('--dry-run', 'print the plan, its hash and any refusals (default: make the change)')
    .option('--yes', 'start without confirmation (default: ask on a terminal, refuse without one)')
    .option('--plan <hash>', 'start without confirmation if the plan still has this hash (default: any plan)')
    .option('--detach', 'exit with code 0 once the change has started (default: show it until it ends)')
    .option('--verbose', `${verboseHelp}, and the whole plan (default: one line for each host)`)
    .examples(...exampleLines)
    .addHelpText(
      'after',
      '\nCtrl-C stops watching; the change continues. To end it: claudecluster deployments abort NAME',
    );
}

export const acceptDowntimeHelp =
  'with `quorum`, in an emergency: stop members even if that loses the quorum (default: refuse)';

/** The flags of the commands that switch to another release. */
export function withRolloutFlags(command: CliCommand): CliCommand {
  return command
    .option('--again', 'try a blocked release once more (default: refuse it)')
    .option('--canary', 'pause after the first host until `deployments resume NAME` (default: no pause)')
    .option('--canary-for <duration>', 'like --canary, but resume after this time, such as 10m (default: no pause)')
    .option('--accept-downtime', acceptDowntimeHelp)
    .option('--on-failure <abort|revert>', 'what happens to hosts already changed when one fails (default revert)')
    .option(
      '--summary <file>',
      'write the result as Markdown for a pull request, also after a failure (default: none)',
    );
}

export const ignoreErrorsHelp =
  'keep the change even if its requests fail, such as a security fix (default: too many failed requests roll it back)';

/** The flags of the commands that bring a release whose requests are judged. */
export function withTrafficFlags(command: CliCommand): CliCommand {
  return command
    .option(
      '--canary-share <percent>',
      'first send this share of the clients, such as 10%, to the new release on every host, until `deployments resume NAME` or --canary-for (default: none)',
    )
    .option('--ignore-errors', ignoreErrorsHelp);
}

function parseShare(text: string): number {
  if (/^[1-9]\d?%$/.test(text)) return Number.parseInt(text, 10);
  const detail = { seen: JSON.stringify(text), wanted: 'a whole percentage from 1% to 99%, such as 10%' };
  throw new ClusterError('usage', '--canary-share: invalid value', detail);
}

/** Only the given flags are sent, because the cluster has the defaults. Throws ClusterError 'usage'. */
export function deployOptionsOf(given: ChangeOptions): DeployOptions {
  const { onFailure, canary, canaryFor, again, answer, keepData, acceptOld, process } = given;
  if (process !== undefined && !isPartName(process)) {
    throw new ClusterError('usage', 'invalid name of a process', {
      seen: JSON.stringify(process),
      wanted: partNameRule,
      next: 'name the process as the manifest does, such as worker; all its replicas restart',
    });
  }
  if (answer !== undefined && answer !== 'done' && answer !== 'again') {
    throw new ClusterError('usage', 'invalid answer', {
      seen: `"${answer}"`,
      wanted: answerHelp,
      next: 'check the database, then answer done or again',
    });
  }
  const common = updateOptionsOf({ onFailure, canary, canaryFor });
  // With a share, --canary-for does not ask for the canary of one host.
  if (given.canaryShare !== undefined && !canary) delete common.canary;
  return {
    ...common,
    ...(given.canaryShare === undefined ? {} : { canaryShare: parseShare(given.canaryShare) }),
    ...(given.ignoreErrors ? { ignoreErrors: true } : {}),
    ...(given.acceptDowntime ? { acceptDowntime: true } : {}),
    ...(given.takeDomain ? { takeDomain: true } : {}),
    ...(given.membersChanged ? { membersChanged: true } : {}),
    ...(given.skipSnapshot ? { skipSnapshot: true } : {}),
    ...(given.skipRehearsal ? { skipRehearsal: true } : {}),
    ...(given.acceptBreaking ? { acceptBreaking: true } : {}),
    ...(again ? { again } : {}),
    ...(answer ? { answer } : {}),
    ...(keepData ? { keepData } : {}),
    ...(acceptOld ? { acceptOld } : {}),
    ...(given.acceptEmptyData ? { acceptEmptyData: true } : {}),
    ...(given.acceptHidden ? { acceptHidden: true } : {}),
    ...(process ? { process } : {}),
  };
}

export const skipSnapshotHelp =
  'run releaseCommand and afterCommand without a snapshot (default: take one, or else a local copy of the databases)';
export const skipRehearsalHelp = 'with `rehearse`: do not try releaseCommand on a copy first (default: rehearse)';
export const acceptBreakingHelp =
  'with `rehearse`: deploy even if releaseCommand breaks the running release; `watch` then only notifies (default: refuse)';
export const answerHelp = '`done` if the command completed, or `again` to run it once more';
export const manifestHelp = 'use this manifest, for example for a build directory (default: claudecluster.yaml in DIR)';

export const versionHelp = 'the version of the release (default: from package.json or git)';
