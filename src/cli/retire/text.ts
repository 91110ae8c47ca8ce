/** Renders the plan of a retirement, and what the user does after each stage. Pure. */
import { formatBytes } from '../../client/duration.ts';
import { type Line, line, span } from '../../client/render/text.ts';
import { refusalLines } from '../../client/render/update-plan.ts';
import { noteLine } from '../../client/services/plan-text.ts';
import { listText, secondsText } from '../../client/services/words.ts';
import type { RetirePlan, Step } from './plan-retirement.ts';

function moveText({ services, bytes, pauseMs }: Step & { do: 'move' }, to: string): string {
  const holds = [...new Set(services.flatMap((one) => one.holds))];
  const data = holds.length === 0 ? '' : `, with ${listText(holds)} (${formatBytes(bytes)})`;
  const running = services.filter(({ isStopped }) => !isStopped);
  const effect = running.some(({ domains }) => domains.length > 0) ? 'Requests wait' : 'It is down';
  const time = secondsText(Math.max(1, Math.round(pauseMs / 1_000)) * 1_000);
  const pause = running.length === 0 ? '' : `. ${effect} for about ${time}`;
  return `Move ${listText(services.map(({ name }) => name))} to ${to}${data}${pause}`;
}

function stepText(step: Step, { nodeId, to }: RetirePlan): string {
  switch (step.do) {
    case 'packages':
      return `Install ${step.packages.join(', ')} on ${to}, and check the services again`;
    case 'mark':
      return `Mark ${nodeId}, so that setup neither promotes it nor adds it again`;
    case 'move':
      return moveText(step, to);
    case 'follow':
      return `Wait for the running move of ${step.service}`;
    case 'promote':
      return `Make ${to} a voter`;
    case 'demote':
      return `Make ${nodeId} a worker, which keeps forwarding its visitors`;
    case 'save':
      return "Correct this computer's file of the cluster";
    case 'backup':
      return `Save a backup of the cluster's store on ${to}`;
    case 'remove':
      return `Stop the proxy and all services on ${nodeId}, and remove the node`;
  }
}

export function planLines(plan: RetirePlan): Line[] {
  const { nodeId, to, stage, steps, refusals, notes } = plan;
  if (refusals.length > 0) {
    const headline = stage === 'removal' ? `${nodeId} cannot be removed yet.` : `Refused to retire ${nodeId}.`;
    return [[span(headline, 'bad'), span(' It keeps serving.')], ...refusals.flatMap(refusalLines)];
  }
  return [
    line(stage === 'removal' ? `Remove ${nodeId} from the cluster` : `Replace ${nodeId} with ${to}`, 'bold'),
    ...steps.map((step) => line(`  - ${stepText(step, plan)}`)),
    ...notes.map(noteLine),
  ];
}

/** The lines for the files that `operator create` has printed. */
export function clientFileLines({ nodeId, clientFiles }: RetirePlan): Line[] {
  if (clientFiles === undefined) return [];
  const { addresses, nodes, ssh, holders } = clientFiles;
  const whose = holders.length === 0 ? 'CI and colleagues, if you have any' : listText(holders);
  const [destination] = Object.values(ssh);
  return [
    line(`  - Correct the operator's files of ${whose}, because ${nodeId} no longer takes commands. In each, set:`),
    line(`      addresses: ${JSON.stringify(addresses)}`, 'bold'),
    line(`      nodes: ${JSON.stringify(nodes)}`, 'bold'),
    ...(destination === undefined
      ? []
      : [
          line('    If the file has `ssh`, its owner needs a login and the host key of the new server, and:'),
          line(`      ssh: ${JSON.stringify(ssh)}`, 'bold'),
          line(`    On a computer that has run setup, this does the same: claudecluster setup ${destination}`),
        ]),
  ];
}

const taskLine = (task: string): Line => line(`  - ${task.charAt(0).toUpperCase()}${task.slice(1)}.`);

/** @param command the one that removes the node */
export function handedOverLines(plan: RetirePlan, command: string): Line[] {
  const { nodeId, to, domains, tasks } = plan;
  const forwards = domains.length > 0 ? ', and keeps answering its visitors' : '';
  const todo = [...tasks.map(taskLine), ...clientFileLines(plan)];
  return [
    line(''),
    line(`${to} has taken over. ${nodeId} is a worker${forwards}.`, 'good'),
    ...(todo.length > 0 ? [line('Next:'), ...todo] : []),
    line(`To remove ${nodeId}${todo.length > 0 ? ' after that' : ''}, run again: ${command}`),
  ];
}

export const removedLines = ({ nodeId }: RetirePlan): Line[] => [
  line(`${nodeId} has left the cluster. You can switch it off.`, 'good'),
  line('The old copies of the data stay on that machine, so erase its disk before you give it up.'),
];
