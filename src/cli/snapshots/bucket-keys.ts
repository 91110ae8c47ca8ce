/** Reads the keys of a bucket from a file, the environment or a prompt. No error quotes a value. */
import type { Context } from '../../client/context.ts';
import { ClusterError } from '../../errors.ts';
import type { RepositoryKeys } from '../../ports/snapshots.ts';
import { readSecretInput } from '../secret-input.ts';
import { type Variables, variablesIn } from './variables.ts';

export type BucketKeys = NonNullable<RepositoryKeys['s3']>;

/** Throws ClusterError 'usage'. @param source names the variables' origin in errors */
export function bucketKeysOf(variables: Variables, source: string): BucketKeys {
  if (variables('AWS_SESSION_TOKEN'))
    throw new ClusterError('usage', `the keys in ${source} are temporary, so snapshots would soon fail`, {
      seen: 'AWS_SESSION_TOKEN',
      next: 'create a permanent key for this bucket, and pass it with --keys-from FILE',
    });
  const required = (name: string): string => {
    const value = variables(name);
    if (/^[!-~]{1,256}$/.test(value)) return value;
    throw new ClusterError('usage', `${source} has ${value === '' ? 'no' : 'an invalid'} ${name}`, {
      wanted: 'AWS_ACCESS_KEY_ID=… and AWS_SECRET_ACCESS_KEY=…, in ASCII without spaces',
    });
  };
  const region = variables('AWS_DEFAULT_REGION') || variables('AWS_REGION');
  return {
    accessKeyId: required('AWS_ACCESS_KEY_ID'),
    secretAccessKey: required('AWS_SECRET_ACCESS_KEY'),
    ...(region && { region: checkRegion(region) }),
  };
}

/** Throws ClusterError 'usage'. */
export function checkRegion(region: string): string {
  if (/^[\w-]{1,64}$/.test(region)) return region;
  throw new ClusterError('usage', 'invalid region', { wanted: 'a name such as eu-central-1' });
}

/** Throws ClusterError 'usage'. @param file of `--keys-from` */
export async function readBucketKeys(ctx: Context, file: string | undefined, mayAsk: boolean): Promise<BucketKeys> {
  if (file !== undefined) {
    const source = 'the file of --keys-from';
    const text = await readSecretInput(ctx, { what: 'keys', flag: '--keys-from', file }).catch(
      (error: ClusterError) => {
        // The argument may be a key instead of a file.
        throw new ClusterError('usage', `cannot read ${source}`, error.detail);
      },
    );
    // The console of AWS offers a new key as such a table.
    const table = /^Access key ID,Secret access key\s+(\S+),(\S+)$/i;
    return bucketKeysOf(variablesIn(text.replace(table, 'AccessKeyId=$1\nSecretAccessKey=$2'), source), source);
  }
  if (ctx.env.AWS_ACCESS_KEY_ID || ctx.env.AWS_SECRET_ACCESS_KEY)
    return bucketKeysOf((name) => ctx.env[name]?.trim() ?? '', 'the environment');
  if (!mayAsk)
    throw new ClusterError('usage', "cannot ask for the bucket's keys", {
      next: 'set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or pass a file with both as --keys-from FILE',
    });
  const ask = async (what: string): Promise<string> => String(await ctx.readInput(`${what} (not shown): `)).trim();
  const answers: Record<string, string> = {
    AWS_ACCESS_KEY_ID: await ask("The bucket's access key ID"),
    AWS_SECRET_ACCESS_KEY: await ask('Its secret access key'),
  };
  return bucketKeysOf((name) => answers[name] ?? '', 'your answer');
}
