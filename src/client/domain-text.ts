/** Renders domains and their certificates. Pure. */
import type { CertificateView, DomainsView } from '../deploy/domains/certificates/api.ts';
import { type Line, line, type Style, span, table } from './render/text.ts';

const stateStyles: Record<CertificateView['state'], Style> = {
  valid: 'good',
  pending: 'warn',
  failing: 'warn',
  expired: 'bad',
};

const headlines: Record<CertificateView['state'], string> = {
  valid: 'has a certificate',
  pending: 'has no certificate yet',
  failing: 'has a valid certificate, and a problem',
  expired: 'has an expired certificate',
};

/** Says what the certificate lacks, and which DNS records to create. Returns nothing for a valid one. */
export function certificateLines(domain: string, { state, dns, problem }: CertificateView): Line[] {
  if (state === 'valid') return [];
  const headline = span(`${domain} ${headlines[state]}`, stateStyles[state]);
  if (problem === null)
    return [[headline, span(state === 'pending' ? '. Follow it with `claudecluster domains`.' : '.')]];
  const records =
    dns.records.length === 0
      ? [line('  Run `claudecluster node public-address ADDRESS` on its hosts to see the records here.', 'dim')]
      : [line('  Create these DNS records:'), ...dns.records.map((record) => line(`    ${record}`, 'bold'))];
  const retry = problem.retryAt === null ? [] : [line(`  The next attempt is at ${secondOf(problem.retryAt)}.`, 'dim')];
  return [
    [headline, span(`: ${problem.seen}`)],
    ...(dns.state === 'wrong' ? records : []),
    line(`  Next: ${problem.next}`),
    ...retry,
  ];
}

const secondOf = (iso: string): string => iso.replace(/\.\d+Z$/, 'Z');

function cellsOf(view: CertificateView | null): Line[] {
  if (view === null) return [line('-'), line('none (plain HTTP)'), line('-')];
  const { state, source, issuer, expiresAt, dns } = view;
  const from = { acme: issuer ?? 'ACME', local: 'local CA', own: `own, ${issuer}` }[source];
  return [
    dns.state === 'unchecked' ? line('-') : line(dns.state, dns.state === 'ok' ? 'good' : 'bad'),
    [span(state, stateStyles[state]), span(` (${from})`)],
    line(expiresAt?.slice(0, 10) ?? '-'),
  ];
}

export function domainsLines({ domains }: DomainsView): Line[] {
  if (domains.length === 0) return [line('No service has a domain. Add `domain: NAME` to a manifest, and deploy it.')];
  const rows = domains.map(({ domain, service, redirectsTo, certificate }) => [
    line(domain),
    line(redirectsTo === undefined ? service : `${service} (redirects to ${redirectsTo})`),
    ...cellsOf(certificate),
  ]);
  const problems = domains.map(({ domain, certificate }) =>
    certificate?.problem ? certificateLines(domain, certificate) : [],
  );
  return [
    ...table(['DOMAIN', 'SERVICE', 'DNS', 'CERTIFICATE', 'EXPIRES'], rows),
    ...problems.flatMap((lines) => (lines.length === 0 ? [] : [[], ...lines])),
  ];
}

export function settingsLines({ settings, defaultDirectory }: DomainsView): Line[] {
  const { directory, email, caBundle, resolver, checkPort, skipCheck } = settings;
  const bundled = caBundle?.match(/-----BEGIN /g)?.length;
  const rows: [name: string, value: string | undefined, byDefault: string][] = [
    ['directory', directory, defaultDirectory ?? 'none, because these nodes are not installed hosts'],
    ['email', email, 'none'],
    [
      'ca-bundle',
      bundled === undefined ? undefined : `${bundled} certificate${bundled === 1 ? '' : 's'}`,
      'the public CAs',
    ],
    ['check', skipCheck ? 'off' : undefined, 'on'],
    ['check-port', checkPort?.toString(), '80'],
    ['resolver', resolver, "the leader's"],
  ];
  const cells = rows.map(([name, value, byDefault]) => [
    line(name),
    value ? line(value) : line(`${byDefault} (default)`, 'dim'),
  ]);
  return table(['SETTING', 'VALUE'], cells);
}
