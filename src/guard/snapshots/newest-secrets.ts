/** A restore takes its secrets from a later snapshot or round than its data, so that a replaced key does not return. */
import { isRecord } from '../../base/strict-fields.ts';
import type { SecretsSource, SnapshotContents, SnapshotOrder, TaskResults } from '../../ports/snapshots.ts';
import type { Variables } from '../../services/environment.ts';
import { contentsOf, type MetaFiles, secretsOf, variablesOf } from './meta.ts';
import { decoded, type Repository, repositoryOf } from './repository.ts';
import { type Conductor, checked, step } from './step.ts';

interface Saved {
  contents: SnapshotContents;
  files: MetaFiles;
}

/** Takes the ids of snapshots or rounds. Throws ClusterError. */
async function readSecretFiles(run: Conductor, repository: Repository, ids: string[]): Promise<Saved[]> {
  const files = ['instance.json', 'secrets.json', 'environment', 'certificates.json'] as const;
  const wanted = ids.map((id) => ({ id, files: [...files] }));
  const all = checked(
    'read-parts',
    (await step(run, 'read-parts', { ...repository, wanted }, {})).found,
    Array.isArray,
  );
  return ids.map((_, index) => {
    const found = decoded(checked('read-parts', all[index], isRecord));
    return { files: found, contents: contentsOf(run, found, repository.service) };
  });
}

/** Returns the names that have another value, or are in only one of the two. Pure. */
const changedNames = (before: Variables, after: Variables): string[] =>
  Object.keys({ ...before, ...after })
    .filter((name) => before[name] !== after[name])
    .sort();

/** The values stay on the host. */
export async function compareSecrets(
  run: Conductor,
  task: SnapshotOrder & { does: 'compare-secrets' },
): Promise<TaskResults['compare-secrets']> {
  const both = await readSecretFiles(run, repositoryOf(run, task), [task.snapshot, task.later]);
  const [before, after] = both as [Saved, Saved];
  return {
    contents: after.contents,
    secrets: changedNames(secretsOf(run, before.files), secretsOf(run, after.files)),
    variables: changedNames(variablesOf(before.files), variablesOf(after.files)),
  };
}

/** Returns the files from which a restore takes its secrets. Throws ClusterError. */
export async function newestSecretFiles(
  run: Conductor,
  repository: Repository,
  restored: Saved,
  source: SecretsSource | undefined,
): Promise<Saved> {
  if (source === undefined) return restored;
  const [later] = (await readSecretFiles(run, repository, [source.id])) as [Saved];
  if (source.withEnvironment) return later;
  const { environment: _, ...files } = later.files;
  const { environment } = restored.files;
  return { ...later, files: { ...files, ...(environment && { environment }) } };
}
