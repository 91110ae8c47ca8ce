/** In `database.json` and `redis.json`, root tells the daemon how a service reaches each database in this boot. */
import { isCount, readFields } from '../../../base/strict-fields.ts';
import type { InstanceSummary } from '../../../ports/services.ts';
import { type Engine, engines } from '../../../services/databases.ts';
import { readRecord, runFile, writeRunFile } from '../files.ts';
import type { InstanceFiles, ServiceGuardDeps } from '../ports.ts';

interface DatabaseRecord {
  /** null: the database has only its Unix socket until it restarts. */
  port: number | null;
  /** The incarnations that were running when the URL changed, by replica or slot; '' is `web` in place. */
  outdated: Record<string, string>;
}

/** Never throws. */
export const recordDatabase = (deps: ServiceGuardDeps, { field }: Engine, record: DatabaseRecord): void =>
  writeRunFile(deps, `${field}.json`, record);

type Summary = Pick<InstanceSummary, `${Engine['field']}Port` | Engine['awaitsKey']>;

/** Never throws. */
export const summariseDatabase = (files: InstanceFiles): Summary =>
  Object.assign({}, ...engines.map((engine) => summarise(files, engine)));

function summarise(files: InstanceFiles, { field, awaitsKey }: Engine): Summary {
  const { port, outdated } = readFields(runFile(files, `${field}.json`));
  if (!isCount(port)) return port === null ? { [awaitsKey]: 'database' } : {};
  const isOutdated = Object.entries(outdated ?? {}).some(([name, incarnation]) => {
    const record = readRecord(files, name || undefined);
    return record?.state === 'running' && record.incarnation === incarnation;
  });
  return { [`${field}Port`]: port, ...(isOutdated && { [awaitsKey]: 'processes' }) };
}
