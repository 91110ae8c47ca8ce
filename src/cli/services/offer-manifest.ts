/** Proposes a manifest for a directory that has none, and saves it with the user's consent. */
import { existsSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { errno } from '../../base/files.ts';
import { type Context, jsonLine, printLines, printRemark } from '../../client/context.ts';
import { clean, line } from '../../client/render/text.ts';
import { noteLine } from '../../client/services/plan-text.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import type { Problem } from '../../project/manifest/field-types.ts';
import { findManifest, manifestName } from '../../project/manifest/manifest.ts';
import { domain as domainField } from '../../project/manifest/manifest-values.ts';
import { refuseHome } from '../../project/pack/secrets.ts';
import { notesOnDockerfile, notesOnMissingCode } from '../../project/proposals/first-manifest.ts';
import { type DockerfileChoice, listDockerfiles } from '../../project/proposals/image/find-dockerfile.ts';
import { type Proposal, type ProposalOptions, proposeManifest } from '../../project/proposals/propose.ts';
import { type ExtraName, fieldOf } from '../../project/proposals/propose-extras.ts';
import type { ConsentOptions } from '../consent.ts';

interface ProposalFlags extends Pick<ProposalOptions, 'accepted'> {
  json?: boolean;
  manifest?: string;
  env?: string;
  domain?: string;
  image?: string;
  /** The Dockerfile that the user has chosen, or false after a no. Default: the user was not asked. */
  dockerfile?: string | false;
}

/** Names may have commas or spaces between them. Throws ClusterError 'usage'. */
function parseDomains(text: string): string[] {
  const problems: Problem[] = [];
  const names = domainField.read(text.split(/[\s,]+/).filter(Boolean), { path: [], problems });
  const [problem] = problems;
  if (problem === undefined) return names ?? [];
  throw new ClusterError('usage', `${problem.actual} is not a domain`, { wanted: problem.expected });
}

/** A script may repeat `--domain` after the manifest is saved. Throws ClusterError 'usage' if they disagree. */
export function checkDomainFlag(flag: string | undefined, { domain = [], redirect = [] }: ServiceSpec): void {
  const missing = parseDomains(flag ?? '').find((name) => ![...domain, ...redirect].includes(name));
  if (missing === undefined) return;
  throw new ClusterError('usage', `--domain only fills in a proposal, and the manifest lacks ${missing}`, {
    next: `add it to \`domain\` in ${manifestName}, or omit --domain`,
  });
}

/** Returns null if the user cancels. */
async function askForDomains(ctx: Context): Promise<string[] | null> {
  for (;;) {
    const answer = await ctx.askLine('Domain for HTTPS, such as shop.example.com (Enter for none): ');
    if (answer === null) return null;
    try {
      return /^(no?|none)$/i.test(answer) ? [] : parseDomains(answer);
    } catch (thrown) {
      const { message, detail } = asClusterError(thrown);
      await printRemark(ctx, `${message}. Enter ${detail.wanted}.`);
    }
  }
}

/** Returns the flags with the user's answers, or null if the user cancels. */
async function askAbout(
  ctx: Context,
  { hasWeb, extras }: Proposal,
  flags: ProposalFlags,
): Promise<ProposalFlags | null> {
  const domains = hasWeb && flags.domain === undefined ? await askForDomains(ctx) : undefined;
  if (domains === null) return null;
  const accepted: ExtraName[] = [];
  for (const { name, reason, purpose } of extras) {
    const answer = await ctx.askLine(`${clean(reason)} Add \`${fieldOf(name)}\` to ${purpose}? [y/N] `);
    if (answer === null) return null;
    if (/^y(es)?$/i.test(answer.trim())) accepted.push(name);
  }
  return { ...flags, accepted, ...(domains && { domain: domains.join() }) };
}

/**
 * Returns false after a no, and null if the user cancels.
 * @param builder undefined if none works on this machine
 */
async function confirmDockerfile(ctx: Context, name: string, builder?: string): Promise<string | false | null> {
  const answer = await ctx.askLine(
    builder === undefined
      ? `The project has a ${clean(name)}, but no docker, podman or buildah works here. Use it anyway? [y/N] `
      : `The project has a ${clean(name)}. Build it here with ${builder}, and deploy the image? [Y/n] `,
  );
  if (answer === null) return null;
  const isAccepted = answer.trim() === '' ? builder !== undefined : /^y(es)?$/i.test(answer.trim());
  return isAccepted && name;
}

/** Like `confirmDockerfile`, for several. The first is the default. */
async function chooseDockerfile(
  ctx: Context,
  choices: DockerfileChoice[],
  builder?: string,
): Promise<string | false | null> {
  const paths = choices.map(({ build }) => build.dockerfile);
  await printRemark(ctx, 'The project has several Dockerfiles:');
  for (const [index, { build, port, isPortGuessed }] of choices.entries())
    await printRemark(
      ctx,
      `  ${index + 1}. ${clean(build.dockerfile)} (${isPortGuessed ? 'names no port' : `port ${port}`})`,
    );
  const question =
    builder === undefined
      ? 'No docker, podman or buildah works here. Use one anyway? Enter its number, or n for none [n]: '
      : `Which one should ${builder} build here for the deployment? Enter its number, or n for none [1]: `;
  for (;;) {
    const typed = await ctx.askLine(question);
    if (typed === null) return null;
    const answer = typed.trim() || (builder === undefined ? 'n' : '1');
    if (/^(no?|none)$/i.test(answer)) return false;
    const path = paths.find((one, index) => answer === one || answer === String(index + 1));
    if (path !== undefined) return path;
    await printRemark(ctx, `Enter a number from 1 to ${paths.length}, or n.`);
  }
}

/** Returns the flags with the user's answer, or null if the user cancels. */
async function askAboutDockerfile(ctx: Context, dir: string, flags: ProposalFlags): Promise<ProposalFlags | null> {
  const { choices, withoutCode } = listDockerfiles(dir);
  const [first, second] = choices;
  if (first === undefined) return flags;
  for (const note of notesOnMissingCode(withoutCode)) await printRemark(ctx, note);
  const { findBuilder } = await import('../../client/services/builder.ts');
  const builder = await findBuilder(ctx.env).catch(() => null);
  const dockerfile = await (second === undefined
    ? confirmDockerfile(ctx, first.build.dockerfile, builder?.program)
    : chooseDockerfile(ctx, choices, builder?.program));
  return dockerfile === null ? null : { ...flags, dockerfile };
}

/** Returns the directory if it needs a proposal. */
function directoryWithoutManifest(ctx: Context, path: string, options: ProposalFlags): string | null {
  const dir = resolve(ctx.cwd, path);
  // A proposal has no environments and no reference.
  if ((options.manifest ?? options.env ?? options.image) !== undefined) return null;
  if (!existsSync(dir) || !statSync(dir).isDirectory() || findManifest(dir) !== null) return null;
  refuseHome(dir, ctx.env);
  return dir;
}

async function propose(
  ctx: Context,
  dir: string,
  { domain, accepted, dockerfile }: ProposalFlags,
): Promise<Proposal | null> {
  const options = { domain: parseDomains(domain ?? ''), accepted };
  if (dockerfile) {
    const { proposeImage } = await import('../../project/proposals/image/propose-image.ts');
    const { inspectBase } = await import('../../client/services/base-image.ts');
    return proposeImage(dir, dockerfile, {
      ...options,
      env: ctx.env,
      inspectBase: (image) => inspectBase(image, ctx.env),
    });
  }
  const build = { isUnattended: !ctx.canAsk && domain === undefined };
  const proposal = proposeManifest(dir, { ...options, build });
  if (dockerfile === undefined) proposal?.notes.push(...notesOnDockerfile(dir));
  return proposal;
}

/** Prints a proposal and returns it. Returns null if none is needed or possible; then packing reports any problem. */
export async function showProposal(
  ctx: Context,
  path: string,
  options: ProposalFlags,
): Promise<{ file: string; text: string } | null> {
  const dir = directoryWithoutManifest(ctx, path, options);
  const proposal = dir === null ? null : await propose(ctx, dir, options);
  if (dir === null || proposal === null) return null;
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
  options: ConsentOptions & ProposalFlags,
): Promise<{ manifestText?: string } | null> {
  const asks = ctx.canAsk && !options.json && !options.yes && !options.dryRun;
  const dir = asks ? directoryWithoutManifest(ctx, path, options) : null;
  const chosen = dir === null ? options : await askAboutDockerfile(ctx, dir, options);
  if (chosen === null) return null;
  const draft = dir === null ? null : await propose(ctx, dir, chosen);
  const answered = draft === null ? chosen : await askAbout(ctx, draft, chosen);
  if (answered === null) return null;
  const proposal = await showProposal(ctx, path, answered);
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
