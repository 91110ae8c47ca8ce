/** Chooses the pages that a deployment requests around a migration, or at its end for a new or an internal service. Pure. */

import type { Deployment } from '../../ports/deployment.ts';
import { type DeployInput, migratedByOf } from '../1-gather/input.ts';
import { findRelease } from '../model/definition.ts';
import { breaksOlderReleases } from '../model/jobs.ts';
import type { DeployPlan } from '../service-api.ts';

const callsMax = 4;

export function plannedPages(input: DeployInput, { jobs = [], isNew }: DeployPlan): Pick<Deployment, 'pages'> {
  const { request, definition, stragglers } = input;
  const { smoke = [], errors, domain, port, internal } = input.target.settings;
  const current = findRelease(definition, definition?.current ?? null);
  const undoesLastJob = request.action === 'rollback' && breaksOlderReleases(current?.settings.jobs);
  const migrates = jobs.length > 0 || migratedByOf(input) !== undefined || undoesLastJob;
  const isDue = migrates || (isNew && request.action === 'deploy');
  if (stragglers !== null || (domain ?? port) === null) return {};
  const top = errors === false || request.options?.ignoreErrors ? [] : ['/'];
  const allowed = smoke === false ? [] : [...new Set([...top, ...smoke])];
  const paths = isDue ? allowed : [];
  if (internal && request.action === 'deploy') return { pages: { paths, calls: allowed.slice(0, callsMax) } };
  return paths.length === 0 ? {} : { pages: { paths } };
}
