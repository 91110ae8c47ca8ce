/** A job is one run of a command of a release. Root's programs use this file, so it uses only Node.js builtins. */
import { createHash } from 'node:crypto';
import { type JobKind, jobKinds, type ServiceSpec } from '../ports/services.ts';

export interface Job {
  /** 16 hex digits. A host starts a job with this id at most once. */
  id: string;
  /** What logs and messages call it. */
  name: string;
  /** What its mark on the disk says about its origin. */
  origin: { updateId: string; kind: string };
  /** Returns its command line, if the release has that command. A request to root never carries one. */
  argvIn(spec: ServiceSpec): string[] | undefined;
}

export const isJobKind = (value: unknown): value is JobKind => jobKinds.some((kind) => kind === value);

export const isRunId = (value: unknown): value is string => typeof value === 'string' && /^[0-9a-f]{16}$/.test(value);

/** Returns the job that a deployment's request names. */
export function deploymentJob(updateId: string, kind: JobKind): Job {
  return {
    id: createHash('sha256').update(`${kind} ${updateId}`).digest('hex').slice(0, 16),
    name: kind,
    origin: { updateId, kind },
    argvIn: (spec) => (isJobKind(kind) ? spec[kind] : undefined),
  };
}
