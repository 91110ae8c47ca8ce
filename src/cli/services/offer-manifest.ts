/** Proposes a manifest for a directory that has none, and saves it with the user's consent. */
import { existsSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { errno } from '../../base/files.ts';
import { type Context, jsonLine, printLines } from '../../client/context.ts';
import { clean, line } from '../../client/render/text.ts';
import { noteLine } from '../../client/services/plan-text.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import { findManifest, manifestName } from '../../services/pack/manifest.ts';
import { proposeManifest } from '../../services/pack/propose.ts';
import { refuseHome } from '../../services/pack/secrets.ts';
import type { ConsentOptions } from '../consent.ts';

/** Prints a proposal and returns it. Returns null if none is needed or possible; then packing reports any problem. */
export async function showProposal(
  ctx: Context,
  path: string,
  options: { json?: boolean; manifest?: string; env?: string },
): Promise<{ file: string; text: string } | null> {
  const dir = resolve(ctx.cwd, path);
  // A proposal has no environments.
  if (options.manifest !== undefined || options.env !== undefined) return null;
  if (!existsSync(dir) || !statSync(dir).isDirectory() || findManifest(dir) !== null) return null;
  refuseHome(dir, ctx.env);
  const proposal = proposeManifest(dir);
  if (proposal === null) return null;
  const file = join(dir, manifestName);
  const { text, source, notes } = proposal;
  if (options.json) await jsonLine(ctx, { proposal: { file, source, text, notes } });
  else {
    const body = text
      .trimEnd()
      .split('\n')
      .map((row) => line(`  ${row}`));
    const head = line(`There is no ${manifestName}. Proposed from ${source}:`);
    await printLines(ctx, [head, [], ...body, [], ...notes.map(noteLine)]);
  }
  return { file, text };
}

/** Returns null if the user declines. A dry run gets the proposal as `manifestText` and saves nothing. */
export async function offerManifest(
  ctx: Context,
  path: string,
  options: ConsentOptions & { manifest?: string; env?: string },
): Promise<{ manifestText?: string } | null> {
  const proposal = await showProposal(ctx, path, options);
  if (proposal === null) return {};
  const { file, text } = proposal;
  if (options.dryRun) return { manifestText: text };
  if (!options.yes) {
    if (!ctx.canAsk || options.json) {
      throw new ClusterError('refused', `${file} does not exist`, { next: 'add --yes to save the proposed manifest' });
    }
    if (!(await ctx.ask(`Save it as ${manifestName}? [y/N] `))) return null;
  }
  save(file, text);
  await ctx.stderr.write(`Saved ${clean(file)}\n`);
  return {};
}

/** Never replaces a file, and leaves no partial one. */
function save(file: string, text: string): void {
  try {
    writeFileSync(file, text, { flag: 'wx' });
  } catch (cause) {
    if (errno(cause) !== 'EEXIST' && existsSync(file)) rmSync(file);
    const detail = { seen: asClusterError(cause).message, next: 'create the file yourself, then deploy again' };
    throw new ClusterError('refused', `cannot save ${file}`, detail, cause);
  }
}
