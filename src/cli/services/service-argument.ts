/** The service that a command is about: its argument NAME or else the manifest in this directory, and `--env`. */
import { InvalidArgumentError, Option } from 'commander';
import { isServiceName } from '../../base/service-names.ts';
import type { Context } from '../../client/context.ts';
import type { ExitCode } from '../../client/exit-codes.ts';
import { ClusterError } from '../../errors.ts';
import { environmentPattern, environmentRule, serviceIn } from '../../project/manifest/environments.ts';
import type { CliCommand } from '../register.ts';

export interface EnvOption {
  env?: string;
}

/** It refuses an empty value, so that an unset variable in a pipeline does not select production. */
export function envOption(help = 'the service of this environment, NAME-ENV (default: NAME itself)'): Option {
  return new Option('--env <ENV>', help).argParser((value: string, earlier: string | undefined) => {
    // The value is not quoted, because other tools take `--env KEY=VALUE`, and it may be a secret.
    if (!environmentPattern.test(value)) {
      const next = value.includes('=') ? 'set variables in `env` of the manifest, or as secrets' : undefined;
      throw new ClusterError('usage', 'invalid value of --env', { wanted: environmentRule, ...(next && { next }) });
    }
    if (earlier !== undefined && earlier !== value) throw new InvalidArgumentError('Pass only one environment.');
    return value;
  });
}

/** Adds `--env`, and NAME as the first argument. NAME may be omitted, so further arguments must be optional. */
export const withService = (command: CliCommand): CliCommand =>
  command.argument('[NAME]', 'the service (default: the one in this directory)').addOption(envOption());

/** Like `withService`, for a command that stops or removes, or that needs a further argument. */
export const withNamedService = (command: CliCommand): CliCommand =>
  command.argument('<NAME>', 'the service').addOption(envOption());

/** Gives the handler of such a command the result of `serviceOf` in place of NAME. */
export function onService<Values extends unknown[]>(
  handler: (ctx: Context, service: string, ...values: Values) => Promise<ExitCode>,
): (ctx: Context, given: string | undefined, ...values: Values) => Promise<ExitCode> {
  return async (ctx, given, ...values) =>
    handler(ctx, await serviceOf(ctx, given, values.at(-1) as EnvOption), ...values);
}

/**
 * A given name needs no manifest. If it is invalid it is returned as it is, for the command to refuse. Throws
 * ClusterError 'usage'.
 */
export async function serviceOf(
  { cwd }: Pick<Context, 'cwd'>,
  given: string | undefined,
  { env }: EnvOption,
): Promise<string> {
  if (given !== undefined) return isServiceName(given) ? serviceIn(given, env) : given;
  const { findManifest, manifestName, parseServiceName, readManifestFile } = await import(
    '../../project/manifest/manifest.ts'
  );
  const file = findManifest(cwd);
  const missing = (seen: string, next: string, cause?: unknown): ClusterError =>
    new ClusterError('usage', "missing required argument 'NAME'", { seen, next }, cause);
  if (file === null)
    throw missing(`no ${manifestName} in ${cwd}`, "name the service, or change to its project's directory");
  try {
    return parseServiceName(readManifestFile(file), file, env);
  } catch (thrown) {
    if (thrown instanceof ClusterError && thrown.code === 'usage') throw thrown;
    const seen = thrown instanceof ClusterError ? thrown.detail.seen : (thrown as Error).message;
    throw missing(`cannot read it from ${file}: ${seen}`, 'name the service, or correct that file', thrown);
  }
}
