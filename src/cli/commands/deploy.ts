/**
 * `claudecluster deploy`. In the client, a deployment continues through these files, in this order:
 *   1. ../services/change.ts              calls `upload` below, and turns its result into a request
 *   2. ../../client/services/upload.ts    packs the project with ../../project/pack.ts
 *   3. ../../client/push.ts               sends the leader the files that it lacks
 *   4. ../../client/rollout-flow.ts       plans and starts; ../rollout.ts connects, and asks the user
 *   5. ../../api/service-methods.ts       defines both calls, for the client and for the leader
 *   6. ../../client/show-progress.ts      follows the events until the end
 *
 * The header of ../../deploy/deployments.ts continues on the leader.
 */

import { Option } from 'commander';
import { type Context, printLines, printRemark, wantsColor } from '../../client/context.ts';
import { clean, paintAll, span } from '../../client/render/text.ts';
import { noteLine } from '../../client/services/plan-text.ts';
import { recallNotes, withUnseenNotes } from '../../client/services/shown-notes.ts';
import { deliverApplication, earlyNotes, packApplication, questionsTo } from '../../client/services/upload.ts';
import type { Session } from '../../client/session.ts';
import type { PackedService } from '../../project/pack.ts';
import { isConfirmed } from '../consent.ts';
import type { Register } from '../register.ts';
import { changeService, type DeployAttempt, type DeployTarget } from '../services/change.ts';
import {
  acceptBreakingHelp,
  answerHelp,
  type ChangeOptions,
  manifestHelp,
  skipRehearsalHelp,
  skipSnapshotHelp,
  versionHelp,
  withChangeFlags,
  withRolloutFlags,
  withTrafficFlags,
} from '../services/flags.ts';
import { type EnvOption, envOption } from '../services/service-argument.ts';

interface DeployCommandOptions extends ChangeOptions, EnvOption {
  version?: string;
  manifest?: string;
  image?: string;
  rebuild?: boolean;
  domain?: string;
}

const rebuildHelp =
  'build again, a Dockerfile without its cache (default: reuse the release of the same source, manifest and build secrets)';

const membersChangedHelp =
  "with `quorum`, for operators: accept a changed `hosts`, after the application's own procedure (default: refuse)";

export const register: Register = (program) => {
  const command = program
    .command('deploy')
    .description('roll out an application host by host; a host rolls back if it fails')
    .argument(
      '[DIR|ARCHIVE]',
      'a directory with claudecluster.yaml, or a tar or zip archive of one (default: this directory)',
    )
    .addOption(envOption('merge this section of `environments`, and deploy NAME-ENV (default: deploy NAME)'))
    .option('--version <version>', versionHelp)
    .option('--manifest <file>', manifestHelp)
    .option('--image <ref>', "fetch this image from its registry (default: the manifest's `image`)")
    .addOption(new Option('--rebuild', rebuildHelp).conflicts('plan'))
    .option('--domain <names>', 'the domain for a proposed manifest (default: ask on a terminal, or none)')
    .option('--take-domain', "for operators: move the manifest's names here from other services (default: refuse)")
    .option('--skip-snapshot', skipSnapshotHelp)
    .option('--skip-rehearsal', skipRehearsalHelp)
    .option('--accept-breaking', acceptBreakingHelp)
    .option('--accept-empty-data', 'deploy although files in `data` or HOME stay behind (default: refuse)')
    .option('--accept-hidden', 'deploy a value of `env` that a secret still hides (default: refuse)')
    .option('--members-changed', membersChangedHelp)
    .option('--answer <done|again>', `after a releaseCommand with an unknown result: ${answerHelp} (default: refuse)`);
  withChangeFlags(
    withTrafficFlags(withRolloutFlags(command)),
    'claudecluster deploy                    show the plan, ask, and deploy; proposes a missing manifest',
    'claudecluster deploy --dry-run          upload or build, rehearse, then show the hosts and any refusals',
    'claudecluster deploy --rebuild          build again, for example with a newer Node.js',
    'claudecluster deploy --env staging      deploy shop-staging, with its own secrets and data',
    'claudecluster deploy --canary-for 10m   wait after the first host',
    'claudecluster deploy --canary-share 10% --canary-for 10m        a tenth of the clients first',
    'claudecluster deploy .next/standalone --manifest claudecluster.yaml   a build directory',
    'claudecluster deploy shop.tar.gz --version 1.8.0 --yes --json   for scripts; the last line is the report',
    'claudecluster deploy --image registry.example.com/shop:1.5      an image that a pipeline has pushed',
    'claudecluster deploy --yes --summary /tmp/summary.md            in a pipeline',
  ).runs((ctx, path: string | undefined, options: DeployCommandOptions) => {
    const prepare = (session: Session, attempt: DeployAttempt) => upload(ctx, session, path ?? '.', options, attempt);
    // Without these flags, the command in the advice would be about another service.
    const { env, manifest, image } = options;
    const args = [path, ...(manifest ? ['--manifest', manifest] : []), ...(env ? ['--env', env] : [])];
    if (image) args.push('--image', image);
    return changeService(ctx, { action: 'deploy', args, prepare }, { ...options, callsAtOnce: true });
  });
};

async function upload(
  ctx: Context,
  session: Session,
  path: string,
  options: DeployCommandOptions,
  attempt: DeployAttempt,
): Promise<DeployTarget | null> {
  const { checkDomainFlag, offerManifest } = await import('../services/offer-manifest.ts');
  const nodes = await session.control.targets();
  const proposed = await offerManifest(ctx, path, options);
  if (proposed === null) return null;
  const report = async (text: string): Promise<void> => (options.verbose ? ctx.stderr.write(`${text}\n`) : undefined);
  await report(`packing ${clean(path)}`);
  const { version, manifest, env: environment } = options;
  const request = {
    path,
    version,
    manifest,
    environment,
    image: options.image,
    ...proposed,
    outputFile: attempt.summaryFile,
  } as const;
  const packed = await packApplication(ctx, { ...request, nodes, ...questionsTo(session) }, attempt.meter);
  try {
    attempt.service = packed.spec.name;
    const recalled = recallNotes(session, packed.spec.name, options.verbose);
    const unseen = await withUnseenNotes(packed, recalled);
    attempt.notes = unseen.notes;
    checkDomainFlag(options.domain, packed.spec);
    if (!(await confirmUpload(ctx, unseen, options))) return null;
    const color = wantsColor(ctx, ctx.stderr);
    const { release, bytesTransferred, ...built } = await deliverApplication(ctx, session, packed, options, {
      meter: attempt.meter,
      report,
      say: (text) => printRemark(ctx, text),
      // The bar also keeps a pipeline's runner from reading a line as its own command.
      output: (lines) =>
        ctx.stderr.write(
          paintAll(
            lines.map((text) => [span('  | ', 'dim'), span(text)]),
            color,
          ),
        ),
      record: (build) => Object.assign(attempt, { build }),
    });
    attempt.pushedBytes = bytesTransferred;
    attempt.noteFilter = await recalled;
    const notes = attempt.noteFilter.unseen(built.notes);
    attempt.notes = [...unseen.notes, ...notes];
    if (options.json) await ctx.stderr.write(paintAll(notes.map(noteLine), false));
    else await printLines(ctx, notes.map(noteLine));
    return { service: packed.spec.name, release };
  } finally {
    await packed.done();
  }
}

/** Shows the notes. The upload precedes the plan, so files that may have secrets need a question of their own. */
async function confirmUpload(ctx: Context, packed: PackedService, options: ChangeOptions): Promise<boolean> {
  const { notes, secretNotes } = packed;
  if (options.json) await ctx.stderr.write(paintAll(earlyNotes(packed).map(noteLine), false));
  else await printLines(ctx, notes.map(noteLine));
  if (secretNotes.length === 0 || options.json || isConfirmed(options) || !ctx.canAsk) return true;
  return ctx.ask('Nothing is uploaded yet. Upload these files too? [y/N] ');
}
