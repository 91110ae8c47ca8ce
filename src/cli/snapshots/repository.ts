/** Checks the repository that a user names. No error quotes it, because it may contain keys. */
import { posix } from 'node:path';
import { ClusterError } from '../../errors.ts';

const wanted = 's3:https://ENDPOINT/BUCKET/PATH, or the absolute path of a directory on the host';
const invalid = (seen: string, next?: string): ClusterError =>
  new ClusterError('usage', 'invalid repository', { seen, wanted, ...(next && { next }) });

export const isBucket = (repository: string): boolean => repository.startsWith('s3:');

/** Returns it in the one form that is stored. Throws ClusterError 'usage'. */
export function parseRepository(given: string): string {
  const text = given.trim();
  if (!/^[!-~]{1,500}$/.test(text))
    throw invalid('it is empty or too long, or has a space or a character beyond ASCII');
  if (text.startsWith('/')) return posix.resolve(text);
  if (/^(sftp|rest|b2|azure|gs|swift|rclone):/i.test(text))
    throw invalid('another backend of restic', 'use the S3 endpoint of your provider');
  if (/[@?#]/.test(text))
    throw invalid(
      'it has a user, keys or a query (not shown)',
      'pass the keys at the prompt or with --keys-from; if you typed real ones, delete them from the shell history',
    );
  if (/^https?:/i.test(text)) throw invalid('a URL without s3:', 'put s3: before it');
  if (/^s3:\//i.test(text))
    throw invalid('s3://BUCKET names no endpoint', 'for AWS, write s3:https://s3.REGION.amazonaws.com/BUCKET/PATH');
  if (!/^s3:/i.test(text)) throw invalid('it begins with neither s3: nor /');
  return `s3:${parseBucketUrl(text.slice('s3:'.length))}`;
}

function parseBucketUrl(text: string): string {
  // restic also takes an endpoint without a scheme. A name without a dot is more likely a bucket.
  const address = /^[\w-]+(\.[\w-]+)+(:\d+)?(\/|$)/.test(text) ? `https://${text}` : text;
  if (!/^https?:\/\/[^/]/i.test(address) || !URL.canParse(address)) throw invalid('no valid endpoint follows s3:');
  const { origin, hostname, pathname } = new URL(address);
  const path = posix.resolve(pathname);
  if (path === '/' || /\.s3([.-][\w-]+)?\.(amazonaws|backblazeb2)\.com$|\.\w+\.digitaloceanspaces\.com$/.test(hostname))
    throw invalid('no bucket follows the endpoint', 'put the bucket into the path, not into the host name');
  if (!/^[\w.:-]{3,63}$/.test(path.split('/')[1] ?? '')) throw invalid('an invalid name of a bucket');
  return origin + path;
}
