/** Says whether a deployment needs a rehearsal, and what its result means. Pure. */

import { type Refusal, refusal } from '../../base/refusal.ts';
import { deployCommand } from '../../base/service-names.ts';
import { withoutImageRoot } from '../../ports/images.ts';
import type { RehearsalResult } from '../../ports/rehearsal.ts';
import { namesText } from '../../project/manifest/field-types.ts';
import { adviseOnImagePort } from '../../services/image-advice.ts';
import { checkSignOfText } from '../../services/previous-texts.ts';
import { isCache } from '../../services/writable-paths.ts';
import type { DeployInput, RehearsalInput } from '../1-gather/input.ts';
import { floorOn, isBelowFloor } from '../2-preflight/one-way.ts';
import { pathsInOverlays } from '../2-preflight/overlay-data.ts';
import { movedOn } from '../2-preflight/writable.ts';
import { migration } from '../model/jobs.ts';
import type { DeployPlan } from '../service-api.ts';
import type { PlannedRehearsal, Rehearsed } from './api.ts';

type Host = NonNullable<RehearsalInput['host']>;

interface Outcome {
  rehearsal?: PlannedRehearsal;
  refusals?: Refusal[];
  notes?: string[];
}

/** No code of the release runs while anything else refuses the deployment. The plan keeps its hash. */
export function withRehearsal(input: DeployInput, plan: DeployPlan): DeployPlan {
  if (plan.refusals.length > 0 || !plan.jobs?.includes(migration)) return plan;
  const { notes = [], ...outcome } = planRehearsal(input, plan);
  return { ...plan, ...outcome, notes: [...plan.notes, ...notes] };
}

const skipped = (why: string): Outcome => ({
  rehearsal: { state: 'skipped', why },
  notes: [`the releaseCommand is not rehearsed, because ${why}`],
});

function planRehearsal(input: DeployInput, { isNew }: DeployPlan): Outcome {
  const { rehearse, database } = input.target.settings;
  if (rehearse === undefined && database) {
    const hint = 'with `rehearse: true`, each releaseCommand first runs on a copy of the data';
    return { notes: [`${hint}; \`rehearse: false\` ends this note`] };
  }
  if (input.rehearsal === undefined || isNew) return {};
  const { host, paths: { areSame = false, missing = [] } = {} } = input.rehearsal;
  if (input.request.options?.skipRehearsal) return skipped('of --skip-rehearsal');
  if (host === null) return impossible(input, null, 'no responding host in `hosts` has the data', 'start such a host');
  if (Array.isArray(rehearse) && areSame && missing.length === 0)
    return skipped(`nothing has changed in ${rehearse.map(withoutImageRoot).join(', ')}`);
  const uncopied = [...movedOn(input, host.nodeId), ...pathsInOverlays(input, host.nodeId)].filter(
    (path) => !isCache(path),
  );
  const lack = `the copy lacks the files of ${namesText(uncopied)}, which are not under \`data\` yet`;
  // Without PostgreSQL, the migration would pass on an empty directory in place of the files that it changes.
  if (uncopied.length > 0 && !database)
    return impossible(
      input,
      host.nodeId,
      lack,
      'first deploy only the change to `data` without a rehearsal, and then the migration',
    );
  const notes = [
    missing.length > 0 &&
      `the release has no files in ${missing.map(withoutImageRoot).join(', ')} of \`rehearse\`, so every deployment is rehearsed`,
    uncopied.length > 0 && `the rehearsal covers the database, but ${lack}`,
  ];
  return { ...readStatus(input, host), notes: notes.flatMap((note) => note || []) };
}

function refuse({ request }: DeployInput, nodeId: string | null, seen: string, next: string): Refusal[] {
  const skip = `To deploy without a rehearsal: ${deployCommand(request.service, '--skip-rehearsal')}`;
  return [refusal('rehearsal', nodeId, seen, 'a rehearsal that passes', `${next}. ${skip}`)];
}

const impossible = (input: DeployInput, nodeId: string | null, why: string, next: string): Outcome => ({
  rehearsal: { state: 'impossible', why },
  refusals: refuse(input, nodeId, `cannot rehearse: ${why}`, next),
});

function readStatus(input: DeployInput, host: Host): Outcome {
  const { nodeId, from } = host;
  const status = input.rehearsal?.status;
  if (status && 'why' in status) return impossible(input, nodeId, status.why, status.next);
  const result = status?.state === 'succeeded' ? status.result : undefined;
  if (result?.release === input.target.version.buildHash && result.from === from.buildHash)
    return judge(input, host, result);
  const [seen, next] = input.request.rehearsal
    ? ['the rehearsal was interrupted, or the running release has changed since', 'deploy again']
    : ['the releaseCommand has not been rehearsed', 'deploy with `claudecluster deploy`, which rehearses first'];
  return { rehearsal: { state: 'due', nodeId }, refusals: refuse(input, nodeId, seen, next) };
}

function judge(input: DeployInput, host: Host, { output: _, release: __, ...findings }: RehearsalResult): Outcome {
  const { request, target } = input;
  const { nodeId, from } = host;
  const rehearsal: Rehearsed = { state: 'failed', ...findings, ...host };
  const fails = (release: string): boolean =>
    findings.checks.some((one) => one.release === release && one.state === 'failed');
  const refused = (seen: string, next: string): Outcome => ({ rehearsal, refusals: refuse(input, nodeId, seen, next) });
  const { failure, networkError } = findings.migration;
  const log = `\`claudecluster logs ${request.service} --job rehearsal\``;
  if (networkError)
    return refused(
      `the releaseCommand needs the network (${networkError})`,
      'the copy has none, so an external database or service cannot be rehearsed: remove the call, or `rehearse`',
    );
  if (failure) return refused('the releaseCommand fails on the copy', `fix it, or the data; its output is in ${log}`);
  if (fails('new')) {
    const [ofPort] = findings.checks.flatMap((one) =>
      one.release === 'new'
        ? adviseOnImagePort((one.sign ?? checkSignOfText(one.seen)).silentPort, target.settings)
        : [],
    );
    const next = ofPort ? `${ofPort} Its output is in ${log}` : `fix it; its output is in ${log}`;
    return refused('the new release fails on the migrated copy', next);
  }
  const { queries, requiredColumns = [] } = findings;
  if (!fails('running') && !queries?.failed) return { rehearsal: { ...rehearsal, state: 'passed' } };

  const isExcluded = [target.settings.oneWay?.below, floorOn(input, nodeId)].some((floor) => isBelowFloor(from, floor));
  if (isExcluded || request.options?.acceptBreaking)
    return { rehearsal: { ...rehearsal, state: 'passed', acceptedBy: isExcluded ? 'oneWay' : 'acceptBreaking' } };
  const accept = deployCommand(request.service, '--accept-breaking');
  const forRequired =
    requiredColumns.length > 0 ? `give ${namesText(requiredColumns)} a default in the database, or allow NULL; ` : '';
  const next = `${forRequired}only add in releaseCommand, and remove or restrict in afterCommand or a later release. To accept the errors: ${accept}`;
  const evidence = queries?.failed
    ? `, judged by its queries since ${queries.since.slice(0, 19).replace('T', ' ')} UTC. Manual queries as \`app\` count too; ${log} lists the failing ones`
    : '';
  const seen = `the releaseCommand breaks the running release ${from.version}${evidence}`;
  return { rehearsal, refusals: [refusal('rehearsal', nodeId, seen, 'a schema that both releases can use', next)] };
}
