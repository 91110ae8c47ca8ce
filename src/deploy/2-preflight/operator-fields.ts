/** Refuses a release of another role that changes a field which only operators change. Pure. */
import { isDeepStrictEqual } from 'node:util';
import { type Refusal, refusal } from '../../base/refusal.ts';
import { deployCommand } from '../../base/service-names.ts';
import { fieldsWith, keysOf } from '../../release/field-traits.ts';
import { type DeployInput, isUsersDeploy } from '../1-gather/input.ts';
import { findRelease } from '../model/definition.ts';

/** A rollback keeps these, so their own refusals compare them with the service instead of its release. */
const names = ['domain', 'redirect', 'publicPorts'];

export function refuseOperatorFields(input: DeployInput): Refusal[] {
  const { request, definition, target } = input;
  if (!isUsersDeploy(input) || request.isOperator === true) return [];
  const before = {
    ...findRelease(definition, definition?.current)?.settings,
    routes: definition?.routes,
    access: definition?.access,
    // This line only confirms that there is no `access`.
    isPublic: target.settings.isPublic,
  };
  const differs = (key: string): boolean =>
    !isDeepStrictEqual(Reflect.get(before, key), Reflect.get(target.settings, key));
  const next = `ask an operator to run ${deployCommand(request.service)} once, or undo that change of claudecluster.yaml`;
  return fieldsWith('changedBy', 'operator')
    .filter((field) => !names.includes(field) && keysOf(field).some(differs))
    .map((field) =>
      refusal('denied', null, `this release changes \`${field}\`, which only operators do`, 'an operator', next),
    );
}
