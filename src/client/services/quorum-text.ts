/** How the terminal, the page and MCP describe a service with `quorum`. */
import { shareText } from '../../base/share-text.ts';
import type { DeployOptions, DeployPlan, MemberAnswer, ServiceView } from '../../deploy/service-api.ts';
import type { MemberStatus, MemberView, QuorumView } from '../../ports/quorum.ts';
import type { TrafficView } from '../../ports/traffic.ts';
import { type Line, line, type Style, span } from '../render/text.ts';
import { listText } from './words.ts';

/** Gives the members the lag that their hosts have reported with the figures. */
export function withLags<View extends ServiceView>(view: View, traffic: readonly TrafficView[]): View {
  const { lags = [] } = traffic.find(({ service }) => service === view.name) ?? {};
  const nodes = view.nodes.map((node) => {
    const { lag } = lags.find(({ nodeId }) => nodeId === node.nodeId) ?? {};
    return node.member === undefined || lag === undefined ? node : { ...node, member: { ...node.member, lag } };
  });
  return { ...view, nodes };
}

/** "leader host2, 3 of 3 members up, can lose 1" */
export function quorumText({ leader, members, up, needed, hasQuorum, canLose }: QuorumView): string {
  const count = `${shareText(up, members, 'member')} up`;
  if (!hasQuorum) return `quorum ${hasQuorum === null ? 'unknown' : 'lost'}: ${count}, ${needed} needed`;
  return `leader ${leader ?? 'unknown'}, ${count}, can lose ${canLose || 'none'}`;
}

export const quorumStyle = ({ hasQuorum, up, members }: QuorumView): Style =>
  hasQuorum === false ? 'bad' : up < members ? 'warn' : 'good';

export const memberStyle = ({ role, up }: MemberView): Style => (up ? 'plain' : role === 'down' ? 'bad' : 'warn');

/** What explains a member's role, or ''. */
export const memberRemark = ({ problem = '', mayStop }: MemberView): string =>
  mayStop === false ? 'its `status` says that it may not stop' : problem;

/** The roles, the order and the rule of a deployment. */
export function quorumPlanLines({ quorum, order, action }: DeployPlan, { acceptDowntime }: DeployOptions): Line[] {
  const changing = order.filter(({ does }) => does === 'change');
  if (quorum === undefined || changing.length === 0 || action === 'stop' || action === 'remove') return [];
  const { members, needed, stepDown, together } = quorum;
  const alone = changing.filter(({ nodeId }) => !together.includes(nodeId));
  const rows: Line[] = [];
  if (together.length > 0)
    rows.push(
      line(
        `There is no quorum, so ${listText(together)} ${together.length === 1 ? 'starts first' : 'start together'}.`,
      ),
    );
  if (alone.length === 0) return rows;
  const roles = listText(alone.map(({ nodeId, member = 'unknown' }) => `${nodeId} (${member})`));
  rows.push(line(`${together.length > 0 ? 'Then one' : 'One'} member at a time: ${roles}.`));
  if (acceptDowntime) rows.push(line('With --accept-downtime, members stop even if that loses the quorum.', 'warn'));
  else if (members > 1) rows.push(line(`A member stops only while ${needed} others of the ${members} are up.`));
  const leader = alone.find(({ member }) => member === 'leader');
  if (leader === undefined || members === 1) return rows;
  const handOver = stepDown
    ? `${leader.nodeId} hands its leadership over before it stops.`
    : `Without \`quorum.stepDown\`, the stop of ${leader.nodeId} may cause an election.`;
  return [...rows, line(handOver)];
}

const statusText = ({ leader, caughtUp, mayStop, lag }: MemberStatus): string =>
  [
    leader ? 'leader' : 'follower',
    caughtUp ? 'caught up' : 'not caught up',
    ...(mayStop === undefined ? [] : [mayStop ? 'may stop' : 'may not stop']),
    ...(lag === undefined ? [] : [`lag ${lag}`]),
  ].join(', ');

/** What `status` printed on each host, and how it was understood. */
export function answerLines(answers: MemberAnswer[]): Line[] {
  const width = Math.max(...answers.map(({ nodeId }) => nodeId.length));
  const rows = answers.flatMap(({ nodeId, version, status, problem, output }) => [
    [
      span(`${nodeId.padEnd(width)}  `, 'bold'),
      status === null
        ? span(`no valid answer: ${problem}`, 'bad')
        : span(statusText(status), status.caughtUp ? 'good' : 'warn'),
      span(version && `  ${version}`, 'dim'),
    ],
    ...output.map((text) => [span(`${''.padEnd(width)}  | `, 'dim'), span(text)]),
  ]);
  const leaders = answers.flatMap(({ nodeId, status }) => (status?.leader ? nodeId : []));
  const silent = listText(answers.flatMap(({ nodeId, status }) => (status === null ? nodeId : [])));
  if (leaders.length > 1) rows.push(line(`${listText(leaders)} each claim to be the leader.`, 'warn'));
  if (silent === '') return rows;
  const wanted =
    '`status` must exit with 0 within 5s, and print one object such as {"leader": false, "caughtUp": true}';
  return [...rows, line(`No valid answer from ${silent}.`, 'bad'), line(`${wanted}.`)];
}
