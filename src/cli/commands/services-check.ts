/** `claudecluster services check` */
import { resolve } from 'node:path';
import { type Context, type GlobalOptions, printLines, printResult } from '../../client/context.ts';
import { formatBytes, parseCount } from '../../client/duration.ts';
import type { ExitCode } from '../../client/exit-codes.ts';
import { createMeter, displayOnStderr } from '../../client/meter.ts';
import { short, span } from '../../client/render/text.ts';
import { noteLine } from '../../client/services/plan-text.ts';
import { placementText } from '../../client/services/service-text.ts';
import { packApplication } from '../../client/services/upload.ts';
import { ClusterError } from '../../errors.ts';
import type { CliCommand } from '../register.ts';
import { withGlobals } from '../register.ts';
import { manifestHelp, versionHelp } from '../services/flags.ts';

interface CheckOptions extends GlobalOptions {
  version?: string;
  manifest?: string;
  pushBytesMax?: string;
}

export function registerCheck(services: CliCommand): void {
  withGlobals(services.command('check'))
    .description("validate an application's manifest and files, without a cluster")
    .argument('[DIR|ARCHIVE]', 'default: this directory')
    .option('--version <version>', versionHelp)
    .option('--manifest <file>', manifestHelp)
    .option('--push-bytes-max <bytes>', "the cluster's pushBytesMax, the largest size of a release (default: 2 GiB)")
    .examples('claudecluster services check', 'claudecluster services check ./shop --json')
    .runs(check);
}

async function check(ctx: Context, given: string | undefined, options: CheckOptions): Promise<ExitCode> {
  const path = given ?? '.';
  const { json, manifest, pushBytesMax: limit } = options;
  const pushBytesMax = limit === undefined ? undefined : parseCount(limit, '--push-bytes-max');
  if (options.config !== undefined) await refuseManifestInConfig(ctx, options.config);
  const proposal = await (await import('../services/offer-manifest.ts')).showProposal(ctx, path, options);
  const request = { path, version: options.version, manifest, manifestText: proposal?.text, pushBytesMax };
  const packed = await packApplication(ctx, request, createMeter(ctx.clock, displayOnStderr(ctx)));
  await packed.done();
  const { spec, sizeBytes, notes } = packed;
  if (proposal !== null) {
    if (!json) await printLines(ctx, notes.map(noteLine));
    // A pipeline relies on this command to notice a manifest that is missing.
    const next = 'save the proposal as that file, or let `claudecluster deploy` save it';
    throw new ClusterError('release-invalid', `${proposal.file} does not exist`, { next });
  }
  const { version, buildHash, gitCommit } = packed.version;
  const facts = `  ${formatBytes(sizeBytes)}, release ${short(buildHash)}, for ${placementText(spec.hosts)}`;
  const rows = [[span(`${spec.name} ${version} is valid.`, 'good'), span(facts, 'dim')], ...notes.map(noteLine)];
  return printResult(
    ctx,
    options,
    { service: spec.name, target: { version, buildHash, gitCommit }, sizeBytes, spec, notes },
    rows,
  );
}

/** This command reads no configuration, so it would silently check another manifest than the one that the user named. */
async function refuseManifestInConfig({ cwd }: Context, file: string): Promise<void> {
  const { refuseManifest } = await import('../../daemon/config.ts');
  const { readProjectFile } = await import('../../services/pack/project.ts');
  refuseManifest(readProjectFile(resolve(cwd, file), ''), file);
}
