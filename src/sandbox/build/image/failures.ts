/** Says why an image could not be fetched, and what to do. skopeo tells its reasons apart only in words. Pure. */
import { errno } from '../../../base/files.ts';
import { ClusterError, type ErrorDetail } from '../../../errors.ts';
import type { ImageReference } from '../../../services/image-reference.ts';

export interface Fetch {
  service: string;
  /** As the user wrote it. */
  ref: string;
  reference: ImageReference;
  /** The secret, whose value is user:password. */
  login: { name: string; value: string } | undefined;
}

export const plainHttp = /server gave HTTP response to HTTPS client/;
export const networkAdvice =
  'check that the host reaches the registry, and deploy again. For a proxy, set HTTPS_PROXY in /etc/claudecluster/build.env';
export const wrongDigest = 'its content does not match its digest';
export const pushAdvice = 'build and push the image again';

export const cannotFetch = ({ ref }: Pick<Fetch, 'ref'>, why: string, detail: ErrorDetail): ClusterError =>
  new ClusterError('refused', `cannot fetch ${ref}: ${why}`, detail);

export const setLoginAdvice = (service: string, name: string): string =>
  `run \`claudecluster secrets set ${service} ${name}\`, and enter user:password`;

/** @param thrown the error of `execFile` */
export function explainFailure(fetch: Fetch, thrown: unknown): ClusterError {
  if (thrown instanceof ClusterError) return thrown;
  const { stderr, message } = thrown as Error & { stderr?: Buffer };
  if (stderr !== undefined && errno(thrown) === 'ENOENT') {
    const next = 'run `claudecluster setup`, or on that host: `sudo apt install skopeo`';
    return cannotFetch(fetch, 'skopeo is not installed', { next });
  }
  const last = stderr?.toString().trim().split('\n').at(-1) || message;
  // The query of a redirect to a registry's storage grants access.
  const seen = (/ msg="(.*)"$/.exec(last)?.[1] ?? last).replaceAll('\\"', '"').replace(/\?[^\s"]+/g, '');
  const known = causesFor(fetch).find(({ pattern }) => pattern.test(seen));
  return cannotFetch(fetch, known?.why ?? 'skopeo has failed', { seen, next: known?.next ?? networkAdvice });
}

function causesFor({ service, reference, login }: Fetch): { pattern: RegExp; why: string; next: string }[] {
  const { registry = 'the registry' } = reference;
  const host = reference.registry ?? 'REGISTRY';
  return [
    { pattern: /no space left|file too large/, why: 'the disk is full', next: 'free up disk space on that host' },
    {
      pattern: /x509: /,
      why: `the host does not trust the certificate of ${registry}`,
      next: `check its names and dates. For a private CA, save the CA's certificate on the hosts as /etc/containers/certs.d/${host}/ca.crt`,
    },
    {
      pattern: plainHttp,
      why: `${registry} does not use TLS`,
      next: 'give it a certificate, or mark it as `insecure` in /etc/containers/registries.conf on the hosts',
    },
    {
      pattern: /digest did not match|does not match (provided|expected)|size mismatch/i,
      why: wrongDigest,
      next: pushAdvice,
    },
    {
      pattern: /toomanyrequests|too many requests/i,
      why: `${registry} limits the rate of requests`,
      next: 'deploy again later. Many registries allow more with a `login`',
    },
    {
      pattern: /dial tcp|proxyconnect|handshake timeout|connection reset|\bEOF\b/,
      why: `the connection to ${registry} has failed`,
      next: networkAdvice,
    },
    {
      pattern: /: (unauthorized|denied)|authentication required|resource is denied|invalid username|\s40[13]\b/i,
      why: `${registry} ${login ? `rejects the login in ${login.name}` : 'needs a login'}, or has no such repository`,
      next: login
        ? setLoginAdvice(service, login.name)
        : `write \`image: {ref: ${host}/${reference.repository}, login: REGISTRY_LOGIN}\` in the manifest, ${setLoginAdvice(service, 'REGISTRY_LOGIN')}. Only the registry in \`ref\` gets that login`,
    },
    { pattern: /blob unknown|fetching blob.* 404\b/, why: `${registry} lacks a part of it`, next: pushAdvice },
    {
      pattern: /(manifest|name) unknown|not found|\s404\b/i,
      why: `${registry} has no such image`,
      next: `check the name and the ${reference.digest ? 'digest' : 'tag'}, or push the image first`,
    },
  ];
}
