/** Renders the plan of a deployment: one sentence, then its warnings and refusals. */
import type { DeployPlan, PlannedHost } from '../../cluster/deployments/service-api.ts';
import { formatBytes } from '../duration.ts';
import { refusalLines } from '../render/plan.ts';
import { type Line, line, releaseText, span, table } from '../render/text.ts';
import { hostsText, listText, realRelease, secondsText, versionText } from './words.ts';

/** `detailed` adds the order of the hosts and the plan's hash. */
export function deployPlanLines(plan: DeployPlan, { detailed = false } = {}): Line[] {
  const isRefused = plan.refusals.length > 0;
  const rows = isRefused ? [] : intentLines(plan);
  rows.push(...plan.notes.map(noteLine));
  if (detailed && plan.order.length > 0) rows.push([], ...detailLines(plan));
  if (!isRefused) return rows;
  const verb = plan.action === 'rollback' ? 'roll back' : plan.action;
  const refused = [span(`Refused to ${verb} ${plan.service}.`, 'bad'), span(' Nothing was changed.')];
  return [...rows, refused, ...plan.refusals.flatMap(refusalLines)];
}

export const noteLine = (text: string): Line => [span('Note: ', 'warn'), span(text)];

function hostsThat({ order }: DeployPlan, ...does: PlannedHost['does'][]): string {
  return listText(order.filter((host) => does.includes(host.does)).map(({ nodeId }) => nodeId));
}

function intentLines(plan: DeployPlan): Line[] {
  const facts = [`about ${secondsText(plan.expectedMs)}`];
  if (plan.action === 'deploy') facts.unshift(versionText(plan.target), formatBytes(plan.sizeBytes));
  const rows = [[span(plan.service, 'bold'), span(` ${intentText(plan)}  `), span(facts.join(', '), 'dim')]];
  const retired = hostsThat(plan, 'retire');
  if (retired && plan.action !== 'remove') rows.push(line(`Then it stops running on ${retired}.`));
  const later = hostsThat(plan, 'later');
  if (later) rows.push(line(`Offline, left for later: ${later}.`, 'warn'));
  return rows;
}

function intentText(plan: DeployPlan): string {
  const { action, target } = plan;
  if (action === 'remove') return `will be removed from ${hostsThat(plan, 'change', 'retire') || 'the cluster'}.`;
  const hosts = hostsThat(plan, 'change');
  if (hosts === '') return action === 'rollback' ? `will be set to ${versionText(target)}.` : 'restarts on no host.';
  if (action !== 'deploy' && action !== 'rollback') return `will ${action} on ${hosts}.`;
  if (plan.isNew) return `is new. It will run on ${hosts}.`;
  const before = plan.order.flatMap(({ from, does }) => (does === 'change' && realRelease(from)) || []);
  const replaced = before.filter(({ buildHash }) => buildHash !== target.buildHash);
  const versions = listText([...new Set(replaced.map((release) => versionText(release, target)))]);
  if (versions === '') return `will run ${versionText(target)} on ${hosts}.`;
  const verb = action === 'rollback' ? 'roll back' : 'change';
  return `will ${verb} from ${versions} to ${versionText(target, replaced[0])} on ${hosts}.`;
}

function detailLines(plan: DeployPlan): Line[] {
  const actions = { change: plan.action, retire: 'remove', nothing: 'none', later: 'later' };
  const rows = plan.order.map(({ nodeId, from, state, does }, index) => [
    line(String(index + 1)),
    line(nodeId, 'bold'),
    line(state),
    line(releaseText(realRelease(from))),
    line(actions[does] ?? does),
  ]);
  return [
    ...table(['#', 'HOST', 'STATE', 'CURRENT', 'ACTION'], rows, '  '),
    [],
    line(`${hostsText(plan.atOnce)} at a time; ${hostsText(plan.keepServing)} will keep serving.`),
    [span('Plan hash: '), span(plan.planHash, 'bold')],
  ];
}
