/**
 * The seal of a service whose data moves to another host, or has moved (design/moves.md). While the file `sealed` is in
 * the base directory, the guard starts nothing of the service, and systemd starts none of its units even if the guard
 * fails. Only a request of the leader removes it.
 */
import { join } from 'node:path';
import { readOrEmpty, removeDurable, writeJsonAtomic } from '../../../base/files.ts';
import { nodePaths } from '../../../base/paths.ts';
import { fieldsOf, isText, readFields } from '../../../base/strict-fields.ts';
import { ClusterError } from '../../../errors.ts';
import type { Seal } from '../../../ports/moves.ts';
import { emptyRelease } from '../../../services/base-directory.ts';
import { runFile, writeRunFile } from '../files.ts';
import type { ServiceGuardDeps } from '../ports.ts';

type Sealable = Pick<ServiceGuardDeps, 'base' | 'service'>;
type Writer = Pick<ServiceGuardDeps, 'base' | 'runDir' | 'bootId' | 'disk'>;

const sealFile = (base: string): string => join(base, 'sealed');
const liftedFile = (base: string): string => join(nodePaths(base).data, 'unsealed.json');
const rememberedMoves = 8;

/** A damaged seal counts too, and its fields are ''. Never throws. */
export function readSeal(base: string): Seal | undefined {
  const text = readOrEmpty(sealFile(base));
  if (text === null) return undefined;
  const { move, to } = fieldsOf(text) ?? {};
  return isText(move) && isText(to) ? { move, to } : { move: '', to: '' };
}

/** Returns why the release must not start, with the remedy, or ''. The empty release runs nothing. Never throws. */
export function whySealed({ base, service }: Sealable, release: string): string {
  const seal = release === emptyRelease ? undefined : readSeal(base);
  if (seal === undefined) return '';
  return `this host is sealed for the move of its data to ${seal.to || 'another host'}; see \`claudecluster services show ${service}\``;
}

/** Throws ClusterError 'refused' unless this move has sealed the host. */
export function requireSealedBy({ base, service }: Sealable, move: string): void {
  if (readSeal(base)?.move !== move) throw new ClusterError('refused', `this move has not sealed ${service} here`);
}

function liftedMoves(deps: Writer): unknown[] {
  const lists = [liftedFile(deps.base), runFile(deps, 'unsealed.json')].map((file) => readFields(file).moves);
  return [...new Set(lists.filter(Array.isArray).flat())];
}

/** The seal is durable on return. Throws ClusterError 'refused' for a move that has ended here, and errno errors. */
export function writeSeal(deps: Writer, { move, to }: Seal): void {
  if (liftedMoves(deps).includes(move)) throw new ClusterError('refused', 'that move has been reverted');
  writeJsonAtomic(sealFile(deps.base), { v: 1, move, to }, deps.disk);
}

/** Removes the seal of this move, and keeps a delayed request from writing it again. Throws errno errors. */
export function liftSeal(deps: Writer, move: string): void {
  const { base, disk } = deps;
  const lifted = { v: 1, moves: [...new Set([...liftedMoves(deps), move])].slice(-rememberedMoves) };
  try {
    writeJsonAtomic(liftedFile(base), lifted, disk);
  } catch {
    // A full disk must not keep the service from returning. The files of this boot need no room on it.
    writeRunFile(deps, 'unsealed.json', lifted);
  }
  const sealedBy = readSeal(base)?.move;
  if (sealedBy === move || sealedBy === '') removeDurable(sealFile(base), disk);
}
