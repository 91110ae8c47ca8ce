/** Names the restarts that a service needs until all its processes have the current URL of its database. Pure. */
import { outdatedPart } from '../../cluster/control/targets.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import { protocol6Needs } from '../../release/service-spec.ts';
import { type Engine, engines, postgres, unitOf } from '../../services/databases.ts';
import { hasInstance, summaryOf } from '../hosts.ts';
import { currentEngines, type Definition } from '../model/definition.ts';

export const databaseUrlNotes = (definition: Definition, members: NodeInfo[]): string[] =>
  engines.flatMap((engine) => notesOf(engine, definition, members));

function notesOf(engine: Engine, definition: Definition, members: NodeInfo[]): string[] {
  const { urlVariable, awaitsKey } = engine;
  const isCurrent = currentEngines(definition).includes(engine);
  const { name, stopped, current } = definition;
  const restart = `\`claudecluster restart ${name}\``;
  const then = stopped || current === null ? '' : `, and then ${restart}`;
  return members.flatMap((node) => {
    const { nodeId } = node;
    const hasDatabase = isCurrent && hasInstance(node, name);
    const awaited = (hasDatabase && outdatedPart(node, protocol6Needs)) || summaryOf(node, name)?.[awaitsKey];
    if (awaited === undefined || awaited === 'release') return [];
    if (awaited === 'processes') return `processes on ${nodeId} still have an earlier ${urlVariable}; run ${restart}`;
    // Only PostgreSQL runs without its port.
    if (engine !== postgres) return [];
    const restarts = `\`systemctl restart ${unitOf(engine, name)}\` on ${nodeId}${then}`;
    const next = {
      database: `run ${restarts}`,
      package: `run \`claudecluster setup\`, ${restarts}`,
      supervisor: `end \`supervise --services-of\` on ${nodeId}, which restarts the services there`,
    }[awaited];
    return `the database has no TCP port yet, so ${urlVariable} names its Unix socket, which some drivers reject; ${next}`;
  });
}
