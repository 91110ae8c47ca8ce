/** `claudecluster deploy` */
import type { Context } from '../../front/context.ts';
import { createHeldLine } from '../../front/progress-log.ts';
import { uploadService } from '../../front/services/upload.ts';
import type { Session } from '../../front/session.ts';
import { optionsOf, type Register } from '../register.ts';
import { type Attempt, changeService, type Subject } from '../services/change.ts';
import { type ChangeOptions, versionHelp, withChangeFlags, withRolloutFlags } from '../services/flags.ts';

interface DeployCommandOptions extends ChangeOptions {
  version?: string;
}

/** Packing and pushing are mentioned only if they take longer than this. */
const slowUploadMs = 3000;

export const register: Register = ({ program, ctx, run }) => {
  const command = program
    .command('deploy')
    .description('roll out an application host by host; a host rolls back if it fails')
    .argument('[DIR|ARCHIVE]', 'a directory with claudecluster.yaml, or a tar archive of one (default: this directory)')
    .option('--version <version>', versionHelp);
  withChangeFlags(
    withRolloutFlags(command),
    'claudecluster deploy                    show the plan, ask, and deploy; proposes a missing manifest',
    'claudecluster deploy --dry-run          show the order of the hosts and any refusals',
    'claudecluster deploy --canary-for 10m   wait after the first host',
    'claudecluster deploy shop.tar.gz --version 1.8.0 --yes --json   for scripts; the last line is the report',
  ).action((path: string | undefined, _: unknown, self) => {
    const options = optionsOf<DeployCommandOptions>(self);
    const prepare = (session: Session, attempt: Attempt) => upload(ctx, session, path ?? '.', options, attempt);
    return run(changeService(ctx, { action: 'deploy', args: [path], prepare }, options));
  });
};

async function upload(
  ctx: Context,
  session: Session,
  path: string,
  options: DeployCommandOptions,
  attempt: Attempt,
): Promise<Subject | null> {
  const { offerManifest } = await import('../services/offer-manifest.ts');
  const manifest = await offerManifest(ctx, path, options);
  if (manifest === null) return null;
  const held = createHeldLine(ctx.clock, slowUploadMs);
  const print = (text: string): Promise<void> => ctx.stderr.write(`${text}\n`);
  const report = options.verbose ? print : async (text: string) => held.hold(() => print(text));
  const onPacked = (service: string): void => {
    attempt.service = service;
  };
  const request = { path, version: options.version, ...manifest, onPacked };
  const { service, buildHash, bytesTransferred, notes } = await uploadService(ctx, session, request, report).finally(
    held.drop,
  );
  attempt.pushedBytes = bytesTransferred;
  attempt.notes = notes;
  return { service, release: buildHash };
}
