/** Chooses the pages that a deployment requests around a migration, or at its end if it is the first one. Pure. */

import type { Deployment } from '../../ports/deployment.ts';
import { type DeployInput, migratedByOf } from '../1-gather/input.ts';
import { findRelease } from '../model/definition.ts';
import { breaksOlderReleases } from '../model/jobs.ts';
import type { DeployPlan } from '../service-api.ts';

export function plannedPages(input: DeployInput, { jobs = [], isNew }: DeployPlan): Pick<Deployment, 'pages'> {
  const { request, definition, stragglers } = input;
  const { smoke = [], errors, domain, port } = input.target.settings;
  const current = findRelease(definition, definition?.current ?? null);
  const undoesLastJob = request.action === 'rollback' && breaksOlderReleases(current?.settings.jobs);
  const migrates = jobs.length > 0 || migratedByOf(input) !== undefined || undoesLastJob;
  const isDue = migrates || (isNew && request.action === 'deploy');
  if (!isDue || stragglers !== null || smoke === false || (domain ?? port) === null) return {};
  const paths = [...new Set([...(errors === false || request.options?.ignoreErrors ? [] : ['/']), ...smoke])];
  return paths.length === 0 ? {} : { pages: { paths } };
}
