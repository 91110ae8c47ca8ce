/** Renders the plan of a setup. */
import { isLoopback } from '../../base/address.ts';
import { type Line, line, releaseText, short, span, table } from '../../client/render/text.ts';
import { listText } from '../../client/services/words.ts';
import { isPrivate, portsOf } from './addresses.ts';
import type { SetupPlan, Step } from './plan-setup.ts';

/** Only a server without other nodes listens on loopback. */
const isAlone = ({ hosts }: SetupPlan): boolean => hosts.length === 1 && isLoopback(hosts[0]?.address ?? '');

/** Describes steps that differ only in their host. */
function stepText(step: Step, names: string, plan: SetupPlan): string {
  const { name, target, hosts } = plan;
  const host = hosts.find(({ nodeId }) => nodeId === step.nodeId);
  switch (step.do) {
    case 'install':
      return step.replaces === null
        ? `Install claudecluster ${target.version}, etcd, HAProxy, restic, skopeo and passt on ${names}`
        : `Replace the package ${step.replaces} with ${releaseText(target)} on ${names}`;
    case 'packages':
      return `Install ${step.packages.join(', ')} on ${names}`;
    case 'close-ports':
      return step.spares
        ? `Turn the firewall on for ${names}; each service keeps its open ports until its next deployment`
        : `Close the ports of services to other machines on ${names}, with nftables`;
    case 'init':
      return `Create the cluster on ${names}`;
    case 'show-key':
      return 'Show the recovery key';
    case 'start':
      return `Start the node on ${names}`;
    case 'update':
      return isAlone(plan)
        ? `Update ${names} to ${releaseText(target)}; services keep running`
        : `Update the nodes to ${releaseText(target)}, one at a time; services keep running`;
    case 'readvertise':
      return `Move ${names} from loopback to ${host?.address}; services keep running`;
    case 'public-address':
      return `Record the public address of ${names}`;
    case 'leave':
      return `Archive the data of ${names}, which the cluster has removed`;
    case 'join':
      return `Join ${names} as ${host?.role}`;
    case 'promote':
      return `Promote ${names} to voter`;
    case 'save':
      return `Save ${step.newCertificate ? "a new operator's file" : 'the hosts'} on this computer, as ${name}`;
  }
}

function stepLines(plan: SetupPlan): Line[] {
  const groups = new Map<string, { step: Step; names: string[] }>();
  for (const step of plan.steps)
    groups.getOrInsert(stepText(step, '', plan), { step, names: [] }).names.push(step.nodeId);
  return [...groups.values()].map(({ step, names }) => line(`  - ${stepText(step, listText(names), plan)}`));
}

function hostsTable(plan: SetupPlan): Line[] {
  const alone = isAlone(plan);
  const rows = plan.hosts.map(({ nodeId, destination, role, address, publicAddresses, system }) =>
    [nodeId, destination, ...(alone ? [] : [role, address]), publicAddresses.join(' ') || '-', system].map((text) =>
      line(text),
    ),
  );
  const head = ['NODE', 'SSH', ...(alone ? [] : ['ROLE', 'ADDRESS']), 'PUBLIC', 'SYSTEM'];
  return rows.length === 0 ? [] : table(head, rows, '  ');
}

function portLines({ hosts, portsOpenOn }: SetupPlan): Line[] {
  const exposed = hosts.some(({ address }) => !isPrivate(address) && !isLoopback(address));
  const advice = exposed ? ' They use public addresses, so close these to everyone else.' : '';
  return [
    line('Open TCP ports 80 and 443 to the internet, and that of ssh to this computer.'),
    ...(portsOpenOn.length > 0
      ? [line(`The firewall is off on ${listText(portsOpenOn)}. To turn it on, add --close-ports.`)]
      : []),
    ...(hosts.length > 1
      ? [line(`Between the hosts, keep ${listText(portsOf.voter.map(String))} open.${advice}`)]
      : []),
  ];
}

/** @param withHash for a plan that `--plan` may confirm later */
export function planLines(plan: SetupPlan, withHash: boolean): Line[] {
  const { name, steps, problems } = plan;
  const added = steps.filter((step) => step.do === 'join').map(({ nodeId }) => nodeId);
  const title = plan.isNew
    ? `New cluster ${name}`
    : added.length > 0
      ? `Add ${listText(added)} to the existing cluster ${name}`
      : `Cluster ${name}`;
  const indented = (text: string): Line[] => text.split('\n').map((one) => line(`    ${one}`));
  const blocks: Line[][] = [
    [
      line(title, 'bold'),
      ...(plan.isAssumed ? [line('To create a separate cluster instead, run setup with --name NEW.', 'warn')] : []),
    ],
    hostsTable(plan),
    stepLines(plan),
    plan.isNew || added.length > 0 || steps.some((step) => step.do === 'install')
      ? problems.length > 0
        ? []
        : portLines(plan)
      : [],
    plan.notes.flatMap((note) => note.split('\n').map((text, at) => line(`${at === 0 ? 'note:' : '     '} ${text}`))),
    problems.flatMap(({ host, seen, next }) => {
      const [first = '', ...more] = seen.split('\n');
      return [
        [span(`${host ?? 'problem'}: `, 'bad'), span(first)],
        ...more.flatMap(indented),
        ...indented(`next: ${next}`),
      ];
    }),
    withHash && steps.length > 0 ? [line(`plan ${short(plan.planHash)}`, 'dim')] : [],
  ];
  return blocks.filter((block) => block.length > 0).flatMap((block) => [...block, line('')]);
}
