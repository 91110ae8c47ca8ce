/** `claudecluster nodes list` and `nodes label` */

import { type Context, type GlobalOptions, printRemark, printResult, withSession } from '../../client/context.ts';
import type { ExitCode } from '../../client/exit-codes.ts';
import { line, table } from '../../client/render/text.ts';
import { noteLine } from '../../client/services/plan-text.ts';
import type { Session } from '../../client/session.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import type { Labels } from '../../ports/services.ts';
import { specPatterns } from '../../release/service-spec.ts';
import { formatLabels, labelRule, parseLabel } from '../../services/labels.ts';
import { type LabelEffects, labelEffects } from '../services/label-effects.ts';

export async function listNodes(ctx: Context, options: GlobalOptions): Promise<ExitCode> {
  // A cluster without a quorum still has nodes to list.
  const warn = async (thrown: unknown): Promise<null> => {
    await printRemark(ctx, `warning: cannot read the labels: ${asClusterError(thrown).message}`);
    return null;
  };
  const nodes = await withSession(ctx, options, async ({ control, services }) => {
    const cluster = await control.status();
    const byNode = await services.labels().then((all) => new Map<string, Labels>(Object.entries(all)), warn);
    return cluster.nodes.map(({ nodeId, role, status, address }) => ({
      nodeId,
      role,
      status,
      address,
      labels: byNode && (byNode.get(nodeId) ?? {}),
    }));
  });
  const rows = nodes.map(({ nodeId, role, status, address, labels }) => [
    line(nodeId, 'bold'),
    line(role),
    line(status),
    line(address),
    line(labels === null ? 'unknown' : formatLabels(labels).join(' ') || '-'),
  ]);
  return printResult(ctx, options, { nodes }, table(['NODE', 'ROLE', 'STATUS', 'ADDRESS', 'LABELS'], rows));
}

export async function labelNode(
  ctx: Context,
  nodeId: string,
  words: string[],
  options: GlobalOptions & { acceptEmptyData?: boolean },
): Promise<ExitCode> {
  const changes = parseChanges(words);
  const { labels, notes } = await withSession(ctx, options, async (session) => {
    const effects = await predictEffects(session, nodeId, changes);
    const losses = effects.flatMap((one) => one.losses);
    if (losses.length > 0 && !options.acceptEmptyData) {
      throw new ClusterError('refused', `the labels of ${nodeId} would separate a service from its data`, {
        seen: losses.join('; '),
        next: 'take the data along with `claudecluster services move`, or repeat this with --accept-empty-data',
      });
    }
    return { labels: await session.services.label(nodeId, changes), notes: effects.flatMap((one) => one.notes) };
  });
  return printResult(ctx, options, { nodeId, labels, ...(notes.length > 0 && { notes }) }, [
    line(`${nodeId}: ${formatLabels(labels).join(' ') || 'no labels'}`),
    ...notes.map(noteLine),
  ]);
}

async function predictEffects(
  { control, services }: Session,
  nodeId: string,
  changes: Record<string, string | null>,
): Promise<LabelEffects[]> {
  const withData = (await services.list()).filter(({ data }) => data);
  if (withData.length === 0) return [];
  const [{ [nodeId]: before = {} }, { nodes }] = await Promise.all([services.labels(), control.status()]);
  const node = nodes.find((one) => one.nodeId === nodeId);
  if (node === undefined) return [];
  const kept = Object.entries({ ...before, ...changes }).filter(
    (label): label is [string, string] => label[1] !== null,
  );
  const after = Object.fromEntries(kept);
  return withData.map((one) => labelEffects(one, { ...node, labels: before }, { ...node, labels: after }));
}

function parseChanges(words: string[]): Record<string, string | null> {
  const changes = new Map<string, string | null>();
  for (const word of words) {
    const invalid = (wanted: string): ClusterError =>
      new ClusterError('usage', 'invalid label', {
        seen: `"${word}"`,
        wanted,
        next: 'claudecluster nodes label --help',
      });
    const isRemoval = word.endsWith('-') && specPatterns.labelKey.test(word.slice(0, -1));
    const change: [string, string | null] | null = isRemoval ? [word.slice(0, -1), null] : parseLabel(word);
    if (change === null) throw invalid(`${labelRule}; or zone- to remove it`);
    if (changes.has(change[0])) throw invalid('each key once, because it has one value');
    changes.set(...change);
  }
  return Object.fromEntries(changes);
}
