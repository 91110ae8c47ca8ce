/** Finds every reason why the old node cannot hand its vote to the target. Pure. */
import { isDeepStrictEqual } from 'node:util';
import { type Refusal, refusal } from '../../base/refusal.ts';
import { listText } from '../../client/services/words.ts';
import { refuseEtcd } from '../../cluster/voters/etcd-versions.ts';
import type { NodeRole } from '../../ports/membership.ts';
import { servicesLostAs } from '../host/role-change.ts';
import { nodeConfigFile } from './host-files.ts';
import { fateOf } from './services.ts';
import { isVoter, type Server, type Situation } from './situation.ts';

/** What `init`, `join` and `node promote` write for each host. */
const ownSettings = 'nodeId role base own listen advertise publicAddress tls join etcd voters voterIds'.split(' ');
/** Without them, the next voter would admit hosts unasked, or write backups that anybody can read. */
const protectiveSettings = ['approval', 'backup'];

/** The keys that an operator has set on the old server, and that differ on the target. */
export function differingSettings({ old, target }: Situation): string[] {
  return Object.entries(old.files.settings)
    .filter(([key, value]) => !ownSettings.includes(key) && !isDeepStrictEqual(value, target.files.settings[key]))
    .map(([key]) => key);
}

export const copySettingsAdvice = ({ old, target }: Situation, keys: string[]): string =>
  `copy ${listText(keys.map((key) => `\`${key}\``))} from ${nodeConfigFile} on ${old.nodeId} to ${target.nodeId}, and run \`systemctl restart claudecluster\` there`;

export function refuseHandOver(situation: Situation): Refusal[] {
  const { old, target } = situation;
  return [
    ...refuseVoters(situation),
    ...refuseLostServices(situation, old, 'worker'),
    ...(isVoter(target) ? [] : [...refusePromotion(situation), ...refuseLostServices(situation, target, 'voter')]),
  ];
}

function refuseVoters({ old, target, status }: Situation): Refusal[] {
  const voters = status.nodes.filter(({ role }) => role === 'voter');
  // A worker that is offline would later look for its cluster only at the old server.
  const needed = voters.length === 1 ? status.nodes.filter((one) => one.status !== 'pending_approval') : voters;
  const found = needed
    .filter((one) => one.nodeId !== target.nodeId && (one.role === 'voter' ? !one.healthy : one.status === 'offline'))
    .map(({ nodeId, reasons, status }) => {
      const next = `bring it back, or remove it: \`claudecluster nodes remove ${nodeId}\``;
      return refusal('node-unhealthy', nodeId, reasons[0] ?? status, 'a node that follows the change of voters', next);
    });
  // An even number of voters tolerates no more failures than one voter less.
  if (!isVoter(target) || voters.length % 2 === 0) return found;
  const seen = `${target.nodeId} is a voter already, so only ${voters.length - 1} of ${voters.length} voters would remain`;
  const next = `add a server with \`claudecluster setup\`, and name it in --to. To shrink the cluster instead, first run on ${old.nodeId}: \`claudecluster node demote\``;
  return [...found, refusal('quorum-unsafe', target.nodeId, seen, 'a worker that takes the vote', next)];
}

/** A service that moves gets its target's name in place of its `hosts`. */
function refuseLostServices(situation: Situation, { nodeId }: Server, role: NodeRole): Refusal[] {
  const { old, target, services, labels } = situation;
  const staying = services.filter(
    (one) => !['move', 'moving'].includes(fateOf(situation, one, old.nodeId, target.nodeId).kind),
  );
  return servicesLostAs(role, staying, { nodeId, labels: labels[nodeId] }).map((name) => {
    const next = `add ${nodeId} to \`hosts\` in the claudecluster.yaml of ${name}, and deploy`;
    return refusal('no-hosts', nodeId, `as a ${role}, it would stop running ${name}`, '`hosts` without a role', next);
  });
}

function refusePromotion(situation: Situation): Refusal[] {
  const { old, target, gaps } = situation;
  const { nodeId } = target;
  const found = gaps.map(({ host, seen, next }) => refusal('port', null, `${host}: ${seen}`, "a voter's ports", next));
  const lacking = differingSettings(situation).filter((key) => protectiveSettings.includes(key));
  if (lacking.length > 0) {
    const seen = `its setting ${listText(lacking)} differs from that of ${old.nodeId}`;
    found.push(refusal('needs', nodeId, seen, 'the same on every voter', copySettingsAdvice(situation, lacking)));
  }
  const { etcd } = old.files.settings;
  if (typeof etcd === 'object' && etcd !== null && 'endpoints' in etcd) {
    const next = 'move each service with `claudecluster services move`, and run `claudecluster leave` there';
    return [...found, refusal('etcd', old.nodeId, 'it uses an external etcd', 'a voter with its own etcd', next)];
  }
  const version = target.facts.etcdVersion;
  if (version === null)
    return [...found, refusal('etcd', nodeId, 'etcd is not installed', 'etcd', 'run there: apt install etcd-server')];
  const tooOld = refuseEtcd({ nodeId, version }, [{ nodeId: old.nodeId, version: old.facts.etcdVersion ?? undefined }]);
  return tooOld === null ? found : [...found, refusal('etcd', nodeId, tooOld.seen, tooOld.wanted, tooOld.next)];
}
