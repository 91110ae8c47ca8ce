/** Who may change what a snapshot contains. Pure. */
import { type Refusal, refusal } from '../../base/refusal.ts';
import { deployCommand } from '../../base/service-names.ts';
import { type DeployInput, isUsersDeploy } from '../1-gather/input.ts';
import { findRelease } from '../model/definition.ts';

/** Otherwise a pipeline could leave all data out, and retention would delete the last snapshot that has it. */
export function refuseSnapshotFields(input: DeployInput): Refusal[] {
  const { request, definition, target } = input;
  const before = findRelease(definition, definition?.current)?.settings.snapshots;
  if (!isUsersDeploy(input) || request.isOperator === true || before === target.settings.snapshots) return [];
  const next = `ask an operator to run ${deployCommand(request.service)} once, or undo that change of claudecluster.yaml`;
  return [refusal('denied', null, 'this release changes `snapshots`, which only operators do', 'an operator', next)];
}
