import type { NodeInfo } from '../../ports/membership.ts';
import { type Engine, engines, postgres, unitOf } from '../../services/databases.ts';
import { summaryOf } from '../hosts.ts';
import type { Definition } from '../model/definition.ts';
import { oldPasswordsText } from '../passwords/text.ts';

export const databaseUrlNotes = (definition: Definition, members: NodeInfo[]): string[] => [
  ...engines.flatMap((engine) => notesOf(engine, definition, members)),
  ...members.flatMap((node) => {
    const holders = summaryOf(node, definition.name)?.oldPasswordHolders;
    return holders === undefined ? [] : oldPasswordsText(definition.name, node.nodeId, holders);
  }),
];

function notesOf(engine: Engine, definition: Definition, members: NodeInfo[]): string[] {
  const { urlVariable, awaitsKey } = engine;
  const { name, stopped, current } = definition;
  const restart = `\`claudecluster restart ${name}\``;
  const then = stopped || current === null ? '' : `, and then ${restart}`;
  return members.flatMap((node) => {
    const { nodeId } = node;
    const awaited = summaryOf(node, name)?.[awaitsKey];
    if (awaited === undefined) return [];
    if (awaited === 'processes') return `processes on ${nodeId} still have an earlier ${urlVariable}; run ${restart}`;
    // Only PostgreSQL runs without its port.
    if (engine !== postgres) return [];
    const next = `run \`systemctl restart ${unitOf(engine, name)}\` on ${nodeId}${then}`;
    return `the database has no TCP port yet, so ${urlVariable} names its Unix socket, which some drivers reject; ${next}`;
  });
}
