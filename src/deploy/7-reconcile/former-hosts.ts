/**
 * A former host runs a service although `hosts` no longer matches it. Only the placement entitles a node to keys and to
 * a say in rollbacks (P9), so this file tells the operator what such a host lacks. Pure.
 */

import type { NotificationDraft } from '../../cluster/notifications/notification.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import { formatLabels } from '../../services/labels.ts';
import { matchesPlacement } from '../../services/spec.ts';
import { hostsLine } from '../2-preflight/data-notes.ts';
import { servesHttps } from '../domains/addresses.ts';
import { hasInstance, summaryOf } from '../hosts.ts';
import type { Definition } from '../model/definition.ts';
import { nameSome } from '../model/task-rules.ts';
import type { InstanceView, ServiceView } from '../service-api.ts';

/** The notification is repeated this long before the expiry. */
const soonMs = 7 * 86_400_000;
const namedHosts = 10;

/** Returns undefined unless the node is a former host. An adopted unit outside `hosts` has a note of its own. */
export function unplacedOf(definition: Definition, node: NodeInfo): InstanceView['unplaced'] {
  const { name, current, hosts, running } = definition;
  const { state, site, adopted } = summaryOf(node, name) ?? {};
  if (current === null || !hasInstance(node, name) || state === 'stopped' || (adopted && !site)) return undefined;
  if (matchesPlacement(hosts, node) || (running !== null && matchesPlacement(running.hosts, node))) return undefined;
  return site !== undefined && servesHttps(node) ? { certificateExpiresAt: site.expiresAt ?? null } : {};
}

/** Returns the earliest expiry on these hosts. A host that reports none has at best the stored certificates. */
function expiryOf({ certificates = [] }: ServiceView, nodes: InstanceView[]): { at: string | null; text: string } {
  const reported = nodes.map(({ unplaced }) => unplaced?.certificateExpiresAt).filter((one) => one !== undefined);
  if (reported.length === 0) return { at: null, text: '' };
  const isExact = !reported.includes(null);
  const stored = isExact ? [] : certificates.map(({ expiresAt }) => expiresAt);
  const [at = null] = [...reported, ...stored].filter((one) => one !== null).sort();
  const when = at === null ? '' : `, and expires at ${at}${isExact ? '' : ' or earlier'}`;
  return { at, text: ` Its certificate there is not renewed${when}.` };
}

function describe(view: ServiceView, nodes: InstanceView[]): string {
  const names = nodes.map(({ nodeId }) => nodeId);
  const [labels] = view.hosts.labels ?? [];
  const edit = view.data?.pinned ? `set ${hostsLine([...view.data.hosts, ...names])}` : `add ${names[0]} to \`hosts\``;
  const remedy =
    labels === undefined
      ? `${edit} in claudecluster.yaml and deploy`
      : `run \`claudecluster nodes label ${names[0]} ${formatLabels(labels).join(' ')}\`, or change \`hosts\` and deploy`;
  return `${view.name} still runs on ${nameSome(names)}, which \`hosts\` no longer matches, and is not watched there.${expiryOf(view, nodes).text} To keep it there, ${remedy}`;
}

/** Call it after the view has got its certificates. */
export function withFormerHosts<View extends ServiceView>(view: View): View {
  const nodes = view.nodes.filter(({ unplaced }) => unplaced);
  return nodes.length === 0 ? view : { ...view, notes: [...(view.notes ?? []), describe(view, nodes)] };
}

/**
 * Reports each former host once, and again shortly before its certificate expires. Returns what counts as reported.
 * @param hasLasted whether the node has been a former host for longer than an ordinary move takes
 */
export function readFormerHosts(
  view: ServiceView,
  former: InstanceView[],
  before: readonly string[] | undefined,
  wallMs: number,
  hasLasted: (nodeId: string) => boolean,
): { reported: string[] | undefined; drafts: NotificationDraft[] } {
  const known = new Set(before);
  const keyOf = (node: InstanceView): string =>
    Date.parse(expiryOf(view, [node]).at ?? '') - wallMs <= soonMs ? `${node.nodeId} soon` : node.nodeId;
  const nodes = former.filter((node) => hasLasted(node.nodeId) || known.has(keyOf(node)));
  const changed = nodes.filter((node) => !known.has(keyOf(node)));
  const reported = nodes.length === 0 ? undefined : nodes.map(keyOf).sort();
  if (changed.length === 0) return { reported, drafts: [] };
  const nodeIds = changed.slice(0, namedHosts).map(({ nodeId }) => nodeId);
  const expiresAt = expiryOf(view, changed).at;
  const data = { service: view.name, nodeIds: nodeIds.join(), count: changed.length, expiresAt };
  return { reported, drafts: [{ type: 'service.unplaced', subject: view.name, text: describe(view, changed), data }] };
}
