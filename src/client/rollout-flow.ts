/**
 * The steps of every update and deployment: plan, confirm, start, follow. cli/rollout.ts and mcp/rollout-tool.ts each
 * supply the dialog with their user. Before these steps push.ts brings the release to the leader.
 */

import type { StartRequest } from '../cluster/control/control-api.ts';
import type { UpdateRecord } from '../cluster/update/record.ts';
import type { UpdatePlan } from '../cluster/update/request.ts';
import type { DeployPlan, DeployRequest } from '../deploy/service-api.ts';
import { asClusterError, ClusterError } from '../errors.ts';
import { protocol9Needs } from '../release/service-spec.ts';
import { isUnknownFieldText } from '../services/previous-texts.ts';
import { type Meter, noMeter } from './meter.ts';
import type { Line } from './render/text.ts';
import { planLines } from './render/update-plan.ts';
import { deployPlanLines, type ShownPlan } from './services/plan-text.ts';
import { type RehearsalView, rehearse, withWarnings } from './services/rehearsal.ts';
import { settleSameRelease } from './services/same-release.ts';
import { allNotes, type NoteFilter } from './services/shown-notes.ts';
import type { Session } from './session.ts';

export type RolloutPlan = Pick<ShownPlan, 'planHash' | 'refusals' | 'unchanged' | 'repair'>;

/** An update or a deployment that the leader has planned. */
export interface Planned<Plan extends RolloutPlan> {
  plan: Plan;
  /** `detailed` adds the plan's hash, among other things. */
  lines(detailed: boolean): Line[];
  /** Throws ClusterError, such as 'refused' if the plan no longer has `planHash`. */
  start(only: { planHash?: string }): Promise<UpdateRecord>;
}

export type WhyUnstarted = 'dry-run' | 'refused' | 'unchanged' | 'repaired' | 'unconfirmed';

/** 'in-advance': the request itself has the consent, for any plan or for the one that it names. */
type Consent = 'in-advance' | 'this-plan' | 'none';

export interface Dialog<Result> {
  /** Called only if the plan can start. */
  confirm(): Promise<Consent>;
  unstarted(why: WhyUnstarted): Promise<Result>;
  follow(record: UpdateRecord): Promise<Result>;
}

/** Nothing starts without consent (design/rollouts.md). Throws what the dialog or the start throws. */
export async function runRollout<Result>(
  { plan, start }: Planned<RolloutPlan>,
  isDryRun: boolean,
  dialog: Dialog<Result>,
): Promise<Result> {
  if (isDryRun) return dialog.unstarted('dry-run');
  if (plan.refusals.length > 0) return dialog.unstarted('refused');
  if (plan.unchanged) return dialog.unstarted('unchanged');
  if (plan.repair) return dialog.unstarted('repaired');
  const consent = await dialog.confirm();
  if (consent === 'none') return dialog.unstarted('unconfirmed');
  return dialog.follow(await start(consent === 'this-plan' ? { planHash: plan.planHash } : {}));
}

/** Throws ClusterError. A refusal is part of the plan. */
export async function planUpdate({ control }: Session, request: StartRequest): Promise<Planned<UpdatePlan>> {
  const plan = await control.plan(request);
  return {
    plan,
    lines: (detailed) => planLines(plan, { showHash: detailed }),
    start: (only) => control.start({ ...request, ...only }),
  };
}

interface DeploymentExtras extends RehearsalView {
  /** Warnings from packing. They join the plan's own notes. */
  notes: readonly string[];
  /** The user has seen these warnings already, so the plan's lines omit them. Default false. */
  areNotesShown?: boolean;
  /** Default: all notes of the leader appear. */
  noteFilter?: NoteFilter | undefined;
  /** Shows a slow plan or start. Default: none. */
  meter?: Meter;
}

/** Runs the rehearsal, if the plan needs one. Throws ClusterError. A refusal is part of the plan. */
export async function planDeployment(
  session: Session,
  given: DeployRequest,
  { notes, areNotesShown = false, noteFilter = allNotes, meter = noMeter, ...view }: DeploymentExtras,
): Promise<Planned<ShownPlan>> {
  const { services } = session;
  const ask = (request: DeployRequest): Promise<DeployPlan> =>
    meter.during({ verb: 'planning' }, () =>
      services.plan(request).catch((thrown) => explainOlderLeader(request, thrown)),
    );
  const first = await ask(given);
  const { request, notes: advice } =
    first.rehearsal?.state === 'due'
      ? await rehearse(session, given, first.rehearsal.nodeId, { ...view, meter }, first.image)
      : { request: given, notes: [] };
  const last = request === given ? first : await ask(request);
  const settled = await settleSameRelease(withWarnings(last), {
    clock: view.clock,
    meter,
    ask: () => services.plan(request),
  });
  const ofLeader = settled.notes.filter((note) => !settled.procedure?.includes(note));
  const fromLeader = { ...settled, notes: noteFilter.unseen(ofLeader) };
  const plan = { ...fromLeader, notes: [...notes, ...fromLeader.notes, ...advice] };
  return {
    plan,
    lines: (detailed) => deployPlanLines(areNotesShown ? fromLeader : plan, { detailed, options: request.options }),
    start: (only) => meter.during({ verb: 'starting' }, () => services.start({ ...request, ...only })),
  };
}

/** A leader of 0.9.0 refuses an option that it does not know only in the text of a usage error. */
function explainOlderLeader({ options }: DeployRequest, thrown: unknown): never {
  const { code, detail } = asClusterError(thrown);
  const flag = options?.acceptHidden ? '--accept-hidden' : options?.acceptEmptyData && '--accept-empty-data';
  if (!flag || code !== 'usage' || !isUnknownFieldText(detail.seen, 'options')) throw thrown;
  const message = `the leader's release has no ${flag} for this command; nothing was changed`;
  const next = `run \`claudecluster setup\`, or leave out ${flag}`;
  throw new ClusterError('refused', message, { wanted: `${protocol9Needs.version} or newer`, next }, thrown);
}
