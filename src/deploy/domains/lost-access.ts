/** Refuses a deployment that opens a protected site only because its manifest lacks `access`. Pure. */
import { type Refusal, refusal } from '../../base/refusal.ts';
import { publicNames } from '../../release/parts.ts';
import { protocol9Needs } from '../../release/service-spec.ts';
import { type DeployInput, isUsersDeploy } from '../1-gather/input.ts';
import { nameSome } from '../model/task-rules.ts';
import { canStatePublic } from './access.ts';

/** Returns what becomes public, or null. */
function describeLoss({ definition, domains, moves = [], formerOwners = [] }: DeployInput): string | null {
  const names = publicNames(domains);
  if (names.length === 0) return null;
  if (definition?.access) return `this release removes \`access\`, so anybody could visit ${nameSome(names)}`;
  const move = moves.find(({ from }) => formerOwners.some(({ name, access }) => name === from && access));
  if (move === undefined) return null;
  return `the \`access\` of ${move.from} does not move, so anybody could visit ${nameSome(move.domains)}`;
}

export function refuseLostAccess(input: DeployInput): Refusal[] {
  const { request, access, target } = input;
  // No other role may change `access` or take a name, whatever the manifest says.
  if (!isUsersDeploy(input) || !request.isOperator) return [];
  const seen = access || target.settings.isPublic ? null : describeLoss(input);
  if (seen === null) return [];
  const outdated = [!canStatePublic(input) && 'all nodes', request.isOlderClient && 'this client'].filter(Boolean);
  const upgrade = outdated.length === 0 ? '' : `upgrade ${outdated.join(' and ')} to ${protocol9Needs.version}, and `;
  const next = `to keep it protected, write its \`access\` in claudecluster.yaml. To open it, ${upgrade}write \`access: public\``;
  return [refusal('domain', null, seen, '`access`', next)];
}
