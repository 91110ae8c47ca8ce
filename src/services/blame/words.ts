/** The phrases that several rows of causes.ts share, or that the guard also needs when it refuses a start. Pure. */

import type { MissingData } from '../../ports/conditions.ts';
import { type DatabaseKind, type Engine, postgres, redis } from '../databases.ts';
import { describeMissing } from '../known-data.ts';
import type { DatabaseFacts, FailureFacts } from '../messages/failure-facts.ts';
import type { ServiceRollback } from '../messages.ts';
import { quotedDirectoryOf } from '../written-names.ts';
import type { Evidence, Subject } from './evidence.ts';

export const describeMissingData = (missing: MissingData): string => `its data is missing: ${describeMissing(missing)}`;

export const describeVariables = ({ missing, envProblem }: NonNullable<FailureFacts['variables']>): string =>
  envProblem || `${missing.join(', ')} ${missing.length === 1 ? 'is' : 'are'} not set`;

export const engineOf = (kind: DatabaseKind): Engine => (kind === 'redis' ? redis : postgres);

export const nameDatabase = (kind: DatabaseKind, service: string): string =>
  `the ${engineOf(kind).product} of ${service}`;

export function adviseOnDatabase({ kind, log }: DatabaseFacts, service: string): string {
  const engine = engineOf(kind);
  const where = log ?? `\`claudecluster logs ${service} --process ${kind}\``;
  return `check ${where}, and deploy again when ${engine.product} accepts connections`;
}

export const adviseOnDependency = ({ service, command }: Subject): string =>
  `check what ${service} depends on, such as its database, then run ${command} again`;

export const adviseOnLog = ({ service, nodeId, command }: Omit<Subject, 'symptom'>): string =>
  `check \`claudecluster logs ${service} --node ${nodeId}\`, fix the cause, then run ${command} again`;

/** The symptom, with what the smoke test and the old process add to it. */
export function describeSymptom({ symptom, page, wasRequestingPage, held, outOfMemory }: Evidence): string {
  const seen = page?.symptom ?? (wasRequestingPage ? `${symptom}, while its smoke test requested a page` : symptom);
  const showsHeld = held !== undefined && outOfMemory === undefined;
  return showsHeld ? `${seen}, while the old process holds ${describeHeld(held)}` : seen;
}

function describeHeld({ ports, files }: NonNullable<ServiceRollback['held']>): string {
  const locks = new Set(files.map((file) => `a lock on a file in ${quotedDirectoryOf(file)}`));
  return [...locks, ...ports.map((port) => `port ${port}`)].join(' and ');
}
