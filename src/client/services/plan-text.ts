/** Renders the plan of a deployment: one sentence, then its warnings and refusals. */

import { jobAt } from '../../deploy/model/jobs.ts';
import { nameSome } from '../../deploy/model/task-rules.ts';
import type { DeployOptions, DeployPlan, PlannedHost } from '../../deploy/service-api.ts';
import type { ImageUser, KnownImage } from '../../ports/images.ts';
import { webProcess } from '../../ports/services.ts';
import { formatBytes } from '../duration.ts';
import { type Line, line, releaseText, span, table } from '../render/text.ts';
import { refusalLines } from '../render/update-plan.ts';
import { quorumPlanLines } from './quorum-text.ts';
import { rehearsalLines } from './rehearsal-text.ts';
import { actionText, hostsText, listText, realRelease, secondsText, versionText } from './words.ts';

/** The plan of a deployment as the command line and MCP present it. */
export interface ShownPlan extends DeployPlan {
  /** The release already runs everywhere, so nothing is started. */
  unchanged?: true;
  /** The same, but it was `repaired`. 'failed': an instance is still down or damaged. */
  repair?: 'succeeded' | 'failed';
}

/** `detailed` adds the order of the hosts and the plan's hash. */
export function deployPlanLines(
  plan: ShownPlan,
  { detailed = false, options = {} }: { detailed?: boolean; options?: DeployOptions | undefined } = {},
): Line[] {
  if (plan.unchanged) return [...unchangedLines(plan), ...imageLines(plan.image), ...plan.notes.map(noteLine)];
  if (plan.repair) return [...repairLines(plan), ...laterLines(plan), ...plan.notes.map(noteLine)];
  const isRefused = plan.refusals.length > 0;
  const rows = isRefused
    ? []
    : [
        ...intentLines(plan),
        ...(plan.action === 'deploy' || plan.action === 'rollback' ? imageLines(plan.image) : []),
        ...processLines(plan),
        ...quorumPlanLines(plan, options),
        ...stepLines(plan, options),
        ...procedureLines(plan),
        ...dataLines(plan, options),
      ];
  rows.unshift(...repairedLines(plan));
  rows.push(...rehearsalLines(plan), ...plan.notes.map(noteLine));
  if (detailed && plan.order.length > 0) rows.push([], ...detailLines(plan));
  if (!isRefused) return rows;
  const refused = [
    span(`Refused to ${actionText(plan.action)} ${plan.service}.`, 'bad'),
    span(plan.repaired ? ' Nothing else was changed.' : ' Nothing was changed.'),
  ];
  return [...rows, refused, ...plan.refusals.flatMap(refusalLines)];
}

const noteLabel = span('Note: ', 'warn');

export const noteLine = (text: string): Line => [noteLabel, span(text)];

/** Returns the text of a line that ends with a `noteLine`, or null for any other line. */
export const noteIn = (row: Line): string | null => (row.at(-2) === noteLabel ? (row.at(-1)?.text ?? '') : null);

export const procedureLines = ({ procedure = [] }: DeployPlan): Line[] => procedure.map((text) => line(`${text}.`));

export const imageLines = (image: KnownImage | undefined): Line[] =>
  image === undefined ? [] : [...summaryLines(image), ...networkLines(image)];

function summaryLines({ id, origin, arch, user }: KnownImage): Line[] {
  if (user === undefined) return [];
  const name = origin === undefined ? id : `${origin.ref.replace(/@.*/, '')}@${origin.digest}`;
  return [line(`image: ${name} (${arch})`), line(userText(user))];
}

function userText({ uid, name, isSubstitute, ignoresChanges }: ImageUser): string {
  if (uid === 0) return 'It runs as root of its own user namespace, without rights on the host.';
  const ordinary = `It runs as the ordinary user ${name} (${uid})`;
  if (!isSubstitute) return `${ordinary}.`;
  const why = ignoresChanges ? ', because its start script would start itself again as another user' : '';
  return `${ordinary} instead of root${why}.`;
}

function networkLines({ port, hostPorts, publishedPorts = [] }: KnownImage): Line[] {
  if (port === undefined) return [];
  const reaches = hostPorts === undefined ? '' : ` On the host's loopback, it reaches ${hostPorts.join(', ')}.`;
  return [
    line(`It has its own network, and listens there on port ${port}.${reaches}`),
    ...publishedPorts.map(({ host, image }) => line(`The host's port ${host} leads to its port ${image}.`)),
  ];
}

function hostsThat({ order }: DeployPlan, ...does: PlannedHost['does'][]): string {
  return listText(order.filter((host) => does.includes(host.does)).map(({ nodeId }) => nodeId));
}

function intentLines(plan: DeployPlan): Line[] {
  const facts = [`about ${secondsText(plan.expectedMs)}`];
  if (plan.action === 'deploy') facts.unshift(versionText(plan.target), formatBytes(plan.sizeBytes));
  const rows = [[span(plan.service, 'bold'), span(` ${intentText(plan)}  `), span(facts.join(', '), 'dim')]];
  const retired = hostsThat(plan, 'retire');
  if (retired && plan.action !== 'remove') rows.push(line(`Then it stops running on ${retired}.`));
  return [...rows, ...laterLines(plan)];
}

/** "  worker  2 each on host2 and host3" */
function processLines({ action, processes = [] }: DeployPlan): Line[] {
  if (action === 'restart' || action === 'secrets') return [];
  const width = Math.max(...processes.map(({ name }) => name.length));
  return processes.map(({ name, count, singleton, hosts }) => {
    const [each, oneOf] = hosts.length > 1 ? [' each', 'one of '] : ['', ''];
    const where = singleton ? `singleton, on ${oneOf}` : `${count}${each} on `;
    return [span(`  ${name.padEnd(width)}  `, 'bold'), span(where + (listText(hosts) || 'no host'))];
  });
}

function laterLines(plan: DeployPlan): Line[] {
  const later = hostsThat(plan, 'later');
  return later ? [line(`Offline, left for later: ${later}.`, 'warn')] : [];
}

function unchangedLines(plan: DeployPlan): Line[] {
  const healthy = plan.order.filter(({ state }) => state === 'healthy');
  const hosts = healthy.length === 1 ? healthy[0]?.nodeId : hostsText(healthy.length);
  return [
    line(`${plan.service} ${versionText(plan.target)} already runs on ${hosts}: nothing to do.`, 'good'),
    ...laterLines(plan),
  ];
}

function repairedLines({ service, target, repaired }: DeployPlan): Line[] {
  if (repaired === undefined) return [];
  return [line(`Repaired the damaged files of ${service} ${versionText(target)} on ${nameSome(repaired)}.`, 'good')];
}

function repairLines(plan: ShownPlan): Line[] {
  const problems = problemsAfterRepair(plan).map((text) => line(text, 'bad'));
  const healthy = `It is healthy. If a process may have loaded a damaged file, run: claudecluster restart ${plan.service}`;
  return [...repairedLines(plan), ...(plan.repair === 'failed' ? problems : [line(healthy)])];
}

export function problemsAfterRepair({ service, order, damaged }: DeployPlan): string[] {
  const down = order.filter(({ state }) => state !== 'healthy').map(({ nodeId }) => nodeId);
  const problems: string[] = [];
  if (damaged)
    problems.push(`It is still damaged on ${nameSome(damaged)}: see \`claudecluster services show ${service}\`.`);
  if (down.length > 0)
    problems.push(
      `It is not healthy on ${nameSome(down)}: see \`claudecluster logs ${service}\`, or run \`claudecluster restart ${service}\`.`,
    );
  return problems;
}

/** How a deployment that overlaps proceeds. `procedure` explains any other way. */
function overlapText({ isNew, atOnce, order, urgent }: DeployPlan): string {
  const others = order.filter(({ does }) => does === 'change').length - 1;
  if (isNew && others === 0) return 'It gets requests once it is healthy.';
  const start = isNew ? 'It starts on all hosts at once' : 'It starts beside the old process';
  const rest = atOnce >= others ? 'the others together' : `the others ${atOnce} at a time`;
  const where = urgent ? 'all hosts together' : `one host first, then on ${rest}`;
  return `${start} and gets requests once it is healthy${others === 0 ? '' : `: on ${where}`}.`;
}

function stepLines(plan: DeployPlan, { canary, canaryMs, canaryShare }: DeployOptions): Line[] {
  const { jobs, rotation, order } = plan;
  const [first, second] = order.filter(({ does }) => does === 'change');
  const [firstJob, lastJob] = [jobAt('before-hosts', jobs), jobAt('after-hosts', jobs)];
  const texts: string[] = [];
  const isAlone = order.length === 1;
  if (firstJob)
    texts.push(`${firstJob} runs once, before ${isAlone ? 'the release starts' : 'the first host changes'}.`);
  const saved = plan.localCopies ? 'A local copy of the databases' : 'A snapshot';
  if (plan.snapshotHosts) texts.push(`${saved} is taken on ${nameSome(plan.snapshotHosts)} before it.`);
  const until = canaryMs ? `after ${secondsText(canaryMs)}` : 'when you resume';
  if (canaryShare && first) {
    const share = `It starts beside the old process, and gets ${canaryShare} % of the clients`;
    texts.push(
      isAlone ? `${share}. It gets the others ${until}.` : `${share} on every host. The hosts switch ${until}.`,
    );
  } else if (plan.overlap && first && plan.action !== 'start') texts.push(overlapText(plan));
  if (rotation && first) {
    const time = (ms: number): string => (ms === 0 ? '0s' : secondsText(ms));
    texts.push(`Load balancer: drain ${time(rotation.drainMs)}, settle ${time(rotation.settleMs)}.`);
  }
  if (canary && first && second) texts.push(`${first.nodeId} is the canary. The others follow ${until}.`);
  if (lastJob) texts.push(`${lastJob} runs once, after ${isAlone ? 'the release is' : 'all hosts are'} committed.`);
  const saving = nameSome(plan.snapshotsAfter?.flatMap(({ nodeId, why }) => (why ? [] : nodeId)) ?? []);
  const unsaved = isAlone ? 'If that fails, the data stays' : 'A host that cannot save keeps its data';
  const when = lastJob ? 'before it' : `after the stop, and never expires. ${unsaved}`;
  if (saving) texts.push(`${saved} is taken on ${saving} ${when}.`);
  return texts.map((text) => line(text));
}

/** Lists every directory once, with its hosts. */
function dataLines({ deletes = [], order }: DeployPlan, { keepData }: DeployOptions): Line[] {
  if (keepData) return [line(`Its data directories stay on ${order.length === 1 ? order[0]?.nodeId : 'the hosts'}.`)];
  const hostsByPath = new Map<string, string[]>();
  for (const { nodeId, paths } of deletes) {
    for (const path of paths) hostsByPath.getOrInsert(path, []).push(nodeId);
  }
  if (hostsByPath.size === 0) return [];
  return [
    [span('These data directories will be deleted.', 'bad'), span(' To keep them, pass --keep-data.')],
    ...[...hostsByPath].map(([path, hosts]) => line(`  ${path} on ${listText(hosts)}`)),
  ];
}

function intentText(plan: DeployPlan): string {
  const { action, target } = plan;
  if (action === 'remove') return `will be removed from ${hostsThat(plan, 'change', 'retire') || 'the cluster'}.`;
  const hosts = hostsThat(plan, 'change');
  if (action === 'secrets')
    return hosts
      ? `will restart with the changed secrets on ${hosts}.`
      : 'will get the changed secrets without a restart.';
  if (hosts === '')
    return action === 'rollback' ? `will be set to ${versionText(target)}.` : `will ${action} on no host now.`;
  if (plan.process !== undefined) return `will restart its process ${plan.process} on ${hosts}.`;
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
  const rows = plan.order.map(({ nodeId, from, state, does, member }, index) => [
    line(String(index + 1)),
    line(nodeId, 'bold'),
    line(member === undefined ? state : `${state}, ${member}`),
    line(releaseText(realRelease(from))),
    line(actions[does] ?? does),
  ]);
  const hasWeb = plan.processes?.some(({ name }) => name === webProcess) ?? true;
  const serving = hasWeb ? `; ${hostsText(plan.keepServing)} will keep serving` : '';
  const first = plan.overlap && !plan.urgent ? 'One host, then up to ' : '';
  return [
    ...table(['#', 'HOST', 'STATE', 'CURRENT', 'ACTION'], rows, '  '),
    [],
    ...(plan.quorum || plan.order.length === 1 ? [] : [line(`${first}${hostsText(plan.atOnce)} at a time${serving}.`)]),
    [span('Plan hash: '), span(plan.planHash, 'bold')],
  ];
}
