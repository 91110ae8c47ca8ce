/** The plan of a restore, and its closing report. */
import { formatBytes } from '../../client/duration.ts';
import { minuteOf } from '../../client/render/report.ts';
import { type Line, line, releaseText, span } from '../../client/render/text.ts';
import { refusalLines } from '../../client/render/update-plan.ts';
import { noteLine } from '../../client/services/plan-text.ts';
import { commandOf, type Scope } from '../../client/services/snapshot-calls.ts';
import { ageText, coverageLines, idText, nounOf, reasonText } from '../../client/services/snapshot-text.ts';
import { listText } from '../../client/services/words.ts';
import type { ServiceView } from '../../deploy/service-api.ts';
import type { RestorePlan, RestoreView } from '../../deploy/snapshots/api.ts';
import { commandsIn } from './calls.ts';
import { bothZonesText, partTexts, utcText } from './moment-text.ts';

export const isRunning = ({ phase }: RestoreView): boolean =>
  ['fetching', 'stopping', 'swapping', 'starting'].includes(phase);

/** Returns undefined unless the data or the service gets another major version of PostgreSQL. */
export function versionText({ service, nodeId, postgres }: RestorePlan): string | undefined {
  if (postgres === undefined) return undefined;
  const { major, saved, current = saved, why } = postgres;
  if (major === saved && major === current) return undefined;
  if (major === current) return `${service} keeps PostgreSQL ${major}, which loads this data of version ${saved}`;
  const reasons: Partial<Record<typeof why, string>> = {
    asked: 'as you have asked',
    saved: current < saved ? `because the data is of version ${saved}` : `because ${nodeId} lacks version ${current}`,
    newest: `because ${nodeId} lacks version ${saved}`,
  };
  return `PostgreSQL changes from version ${current} to ${major}, ${reasons[why] ?? why}`;
}

/** @param login where ssh installs the missing packages */
export function restorePlanLines(plan: RestorePlan, now: string, login: string | undefined): Line[] {
  const { service, snapshot, nodeId, isNew, release, refusals, copyOf, moment } = plan;
  if (refusals.length > 0)
    return [
      [span(`Refused to restore ${service}.`, 'bad'), span(' Its data is unchanged.')],
      ...refusals.flatMap(refusalLines),
    ];
  const noun = moment ? 'moment' : nounOf(snapshot);
  const ofMoment = moment?.release && release?.from === 'snapshot' && `which ran since ${utcText(moment.release)}`;
  const facts = {
    ...(moment
      ? {
          moment: `${bothZonesText(moment.at)}, ${ageText(moment.at, now)}, of ${snapshot.nodeId}`,
          ...partTexts(moment),
        }
      : {
          snapshot: `${idText(snapshot)} of ${snapshot.nodeId}, ${minuteOf(snapshot.at)} (${ageText(snapshot.at, now)}, ${reasonText(snapshot)})`,
        }),
    release:
      release === null
        ? 'none'
        : `${releaseText(release)}, ${ofMoment || `from the ${release.from}`}; no migration runs`,
    secrets: isNew ? listText(plan.secrets) : plan.secrets.length > 0 && `adds ${plan.secrets.join(', ')}`,
    domains:
      isNew && listText(plan.domains.map((name) => (plan.redirects?.includes(name) ? `${name} (redirect)` : name))),
    keeps: !isNew && 'the current secrets, hosts and domains',
    waiting: plan.workersWait && !plan.noStart && 'workers and schedules, until `snapshots resume`',
    installs: login && `${plan.missingPackages.join(', ')}, through ssh to ${login}`,
    space: `${formatBytes(plan.neededBytes)} needed, ${formatBytes(plan.spareBytes)} available`,
  };
  const version = versionText(plan);
  const stops = `${service} stops with its jobs and \`run\` commands`;
  const effects = [
    snapshot.local
      ? `Once the copy is loaded, ${stops}, and gets these databases. It keeps all other files.`
      : `After the download, ${stops}, and gets the ${noun}'s data.`,
    `${copyOf ? 'Its own writes' : `Writes since the ${noun}`} are then only in the replaced data, which stays until you discard it.`,
  ];
  const verb = plan.isRename ? `Rename ${copyOf} to` : copyOf ? `Copy the data of ${copyOf} to` : 'Restore';
  return [
    line(`${verb} ${service} on ${nodeId}${isNew ? ', as a new service' : ''}`, 'bold'),
    ...Object.entries(facts).flatMap(([name, text]) =>
      text ? [[span(`  ${name.padEnd(10)}`, 'dim'), span(text)]] : [],
    ),
    ...coverageLines(plan.coverage, `The ${noun}`),
    ...(plan.loss ? [[span('Warning: ', 'warn'), span(plan.loss)]] : []),
    ...(version ? [line(`${version}.`, 'warn')] : []),
    ...(isNew ? [] : effects.map((text) => line(text))),
    ...plan.notes.map(noteLine),
  ];
}

/**
 * Returns what the user does next, in order.
 * @param now null if the service is unknown
 * @param addresses the host's public ones
 */
export function nextSteps(scope: Scope, view: RestoreView, now: ServiceView | null, addresses: string[]): string[] {
  const command = (verb: string, flag = ''): string => commandOf(scope, `snapshots ${verb} ${scope.service}${flag}`);
  if (isRunning(view)) return [`follow it: ${command('status')}`];
  const takesOver = view.phase !== 'failed' && now?.restore?.awaitsResume;
  const domains = listText([
    ...(now?.internal ? [] : (now?.urls ?? [])).map((url) => new URL(url).hostname),
    ...(now?.redirects ?? []),
    ...(now?.restore?.awaitsStartOn ? (view.domains ?? []) : []),
  ]);
  const copyOf = !takesOver && now?.restore?.waitsAsCopyOf;
  // The replaced data is the way out of an unhealthy restore, so only a success suggests deleting it.
  const hasReplaced = view.phase === 'restored' && view.replaced !== null;
  return [
    commandsIn(scope, view.next),
    takesOver &&
      domains &&
      `point the DNS records of ${domains} to ${listText(addresses) || `the public address of ${view.nodeId}`}`,
    takesOver && `once the old server is off, start workers, schedules and pruning: ${command('resume')}`,
    !takesOver && now?.restore?.pruningWaits && `once the old server is off, start pruning: ${command('resume')}`,
    copyOf && `once they can contact no customer of ${copyOf}, start workers and schedules: ${command('resume')}`,
    hasReplaced && !view.isUndo && `to swap back: ${command('restore', ' --undo')}`,
    hasReplaced &&
      view.isUndo &&
      `to return to the data that this has replaced: ${command('restore', ` --undo ${view.id.slice(0, 8)}`)}`,
    hasReplaced && `to delete the replaced data: ${command('discard')}`,
  ].flatMap((step) => step || []);
}

export function outcomeLines(service: string, view: RestoreView, steps: string[]): Line[] {
  const { nodeId, phase, why, replaced, isUndo, copyOf, moment } = view;
  const noun = moment ? 'moment' : nounOf(view.snapshot);
  const origin = moment ? utcText(moment.at) : `${noun} ${idText(view.snapshot)}`;
  const saved = `the data of ${origin}${copyOf ? ` of ${copyOf}` : ''}`;
  const data = isUndo ? 'its data from before the restore' : saved;
  // A new copy has not started, and its next step says so.
  const checked = isUndo || (copyOf && view.next) ? '' : ', and passed its health check';
  const health = view.noStart ? '. The restore did not start it' : checked;
  const subject = `The ${isUndo ? 'undo' : 'restore'} of ${service} on ${nodeId}`;
  const headlines: Partial<Record<RestoreView['phase'], Line>> = {
    restored: line(`${service} on ${nodeId} has ${data}${health}.`, 'good'),
    'needs-rebuild': line(`${service} on ${nodeId} has ${data}, but needs a new release${why && `: ${why}`}`, 'warn'),
    unhealthy: line(`${subject} left it unhealthy: ${why}`, 'bad'),
    failed: line(`${subject} failed, and its data is unchanged: ${why}`, 'bad'),
  };
  return [
    headlines[phase] ?? line(`${subject} continues in the cluster (${phase}).`),
    ...(replaced === null ? [] : [line(`The replaced data is in ${replaced}`)]),
    ...(phase === 'failed' ? [] : coverageLines(view.coverage, `The ${noun}`)),
    ...view.notes.map(noteLine),
    ...(steps.length === 0 ? [] : [line('Next:', 'bold'), ...steps.map((step) => line(`  ${step}`))]),
  ];
}
