/** `database.json`, in which root tells the daemon how the processes of a service reach its database in this boot. */
import { isCount, readFields } from '../../base/strict-fields.ts';
import type { InstanceSummary } from '../../ports/services.ts';
import { readRecord, runFile, writeRunFile } from './files.ts';
import type { InstanceFiles, ServiceGuardDeps } from './ports.ts';

interface DatabaseRecord {
  /** null: the database has only its Unix socket until it restarts. */
  port: number | null;
  /** The incarnations that were running when the URL changed, by replica or slot; '' is `web` in place. */
  outdated: Record<string, string>;
}

/** Never throws. */
export const recordDatabase = (deps: ServiceGuardDeps, record: DatabaseRecord): void =>
  writeRunFile(deps, 'database.json', record);

/** Never throws. */
export function summariseDatabase(files: InstanceFiles): Pick<InstanceSummary, 'databasePort' | 'urlAwaits'> {
  const { port, outdated } = readFields(runFile(files, 'database.json'));
  if (!isCount(port)) return port === null ? { urlAwaits: 'database' } : {};
  const isOutdated = Object.entries(outdated ?? {}).some(([name, incarnation]) => {
    const record = readRecord(files, name || undefined);
    return record?.state === 'running' && record.incarnation === incarnation;
  });
  return { databasePort: port, ...(isOutdated && { urlAwaits: 'processes' }) };
}
