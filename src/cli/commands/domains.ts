/** `claudecluster domains …`. A user's own key is encrypted here, so no daemon sees it. */
import { resolve } from 'node:path';
import { domainToASCII } from 'node:url';
import { Option } from 'commander';
import { checkServiceName } from '../../base/service-names.ts';
import { readPemFile } from '../../base/user-text.ts';
import { type Context, type GlobalOptions, printResult, withSession } from '../../client/context.ts';
import { domainsLines, settingsLines } from '../../client/domain-text.ts';
import type { ExitCode } from '../../client/exit-codes.ts';
import { line } from '../../client/render/text.ts';
import { noteLine } from '../../client/services/plan-text.ts';
import type { Session } from '../../client/session.ts';
import { settingsChangeSchema } from '../../deploy/domains/certificates/api.ts';
import { checkOwnCertificate, isEncryptedKey, splitChain } from '../../deploy/domains/certificates/own-certificate.ts';
import { ClusterError } from '../../errors.ts';
import { certificateContext } from '../../ports/proxy.ts';
import { isDomain } from '../../release/service-spec.ts';
import { sealSecret } from '../../services/secrets/seal.ts';
import { type CliCommand, type Register, withGlobals } from '../register.ts';
import { readSecretInput } from '../secret-input.ts';

interface SettingsOptions extends GlobalOptions {
  directory?: string;
  email?: string;
  caBundle?: string;
  check?: 'on' | 'off';
  checkPort?: string;
  resolver?: string;
}

interface DomainOptions extends GlobalOptions {
  service?: string;
}

interface ImportOptions extends DomainOptions {
  cert: string;
  key?: string;
  passphraseFile?: string;
}

export const register: Register = (program) => {
  const domains = withGlobals(program.command('domains'))
    .description('list the domains of services, and manage their certificates')
    .examples('claudecluster domains', 'claudecluster domains renew shop.example.com');
  withGlobals(domains.command('list', { isDefault: true }))
    .description('show the service, DNS, certificate and expiry of each domain (the default)')
    .examples('claudecluster domains', 'claudecluster domains list --json')
    .runs(list);
  const command = (name: string, description: string): CliCommand =>
    withGlobals(domains.command(name)).description(description);
  command('settings', 'show or change how certificates are ordered; the value `default` resets a setting')
    .option('--directory <url>', "the ACME directory of the CA (default: Let's Encrypt, on installed hosts only)")
    .option('--email <address>', 'the contact address for the CA (default: none)')
    .option('--ca-bundle <file>', "the CAs to trust for the directory's HTTPS, as PEM (default: the public CAs)")
    .addOption(
      new Option('--check <mode>', 'fetch a token from every address of a name before ordering (default: on)').choices([
        'on',
        'off',
      ]),
    )
    .option('--check-port <port>', 'the port of that check (default: 80)')
    .option('--resolver <address>', "the DNS server of that check, as IP or IP:PORT (default: the leader's)")
    .examples(
      'claudecluster domains settings --email ops@example.com',
      'claudecluster domains settings --directory https://ca.corp.example/acme/directory --ca-bundle root.pem',
    )
    .runs(settings);
  command('renew', 'get a new certificate now, even if the check of the domain fails')
    .argument('<DOMAIN>', 'the domain')
    .examples('claudecluster domains renew shop.example.com')
    .runs((ctx, domain: string, options: DomainOptions) => request(ctx, 'renew', domain, options));
  command('import', 'use your own certificate, which the cluster never renews')
    .argument('<DOMAIN...>', 'the domains that get it')
    .requiredOption('--cert <file>', 'the certificate and its intermediate certificates, as PEM')
    .option('--key <file>', 'its private key, as PEM (default: the key in the file of --cert)')
    .option('--passphrase-file <file>', 'the passphrase of an encrypted key, or - for standard input (default: ask)')
    .option('--service <name>', 'the service that will get the domain (default: the one that has it)')
    .examples('claudecluster domains import shop.example.com --cert fullchain.pem --key privkey.pem')
    .runs(importOwn);
  command('forget', 'replace your own certificate with an automatic one')
    .argument('<DOMAIN>', 'the domain')
    .option('--service <name>', 'the service that it was imported for (default: the one that has the domain)')
    .examples('claudecluster domains forget shop.example.com')
    .runs((ctx, domain: string, options: DomainOptions) => request(ctx, 'forget', domain, options));
  command('export-ca', 'print the CA of the names under .localhost, .test and .internal, for clients to trust')
    .examples('claudecluster domains export-ca > local-ca.pem')
    .runs(exportCa);
  command('replace-keys', "replace the ACME account, the local CA and the proxies' CA after a voter was compromised")
    .option('--yes', 'confirm that clients must trust a new local CA (default: refuse)')
    .examples('claudecluster domains replace-keys --yes')
    .runs(replaceKeys);
};

async function list(ctx: Context, options: GlobalOptions): Promise<ExitCode> {
  const view = await withSession(ctx, options, ({ services }) => services.domains());
  return printResult(ctx, options, { domains: view.domains }, domainsLines(view));
}

function readPem({ cwd }: Context, flag: string, file: string): string {
  try {
    return readPemFile(resolve(cwd, file));
  } catch (cause) {
    const next = /\.(pfx|p12)$/i.test(file) ? { next: 'convert it: openssl pkcs12 -in FILE -out both.pem' } : {};
    throw new ClusterError('usage', `cannot read the file of ${flag}`, { seen: (cause as Error).message, ...next });
  }
}

async function settings(ctx: Context, options: SettingsOptions): Promise<ExitCode> {
  const read = <T>(value: string | undefined, parse: (text: string) => T): T | null | undefined =>
    value === undefined ? undefined : value === 'default' ? null : parse(value.trim());
  const parsed = settingsChangeSchema.safeParse({
    directory: read(options.directory, String),
    email: read(options.email, String),
    caBundle: read(options.caBundle, (file) => splitChain(readPem(ctx, '--ca-bundle', file)).join('\n')),
    skipCheck: read(options.check, (mode) => mode === 'off'),
    checkPort: read(options.checkPort, Number),
    resolver: read(options.resolver, String),
  });
  if (!parsed.success) {
    const [issue] = parsed.error.issues;
    const flag = String(issue?.path[0]).replace(/[A-Z]/, (letter) => `-${letter.toLowerCase()}`);
    throw new ClusterError('usage', `--${flag} ${issue?.message}`);
  }
  const view = await withSession(ctx, options, async ({ services }) => {
    if (Object.values(parsed.data).some((value) => value !== undefined))
      await services.changeDomains({ do: 'configure', settings: parsed.data });
    return services.domains();
  });
  const document = { settings: view.settings, defaultDirectory: view.defaultDirectory };
  return printResult(ctx, options, document, settingsLines(view));
}

function checkDomain(text: string): string {
  const domain = /[/:?#]/.test(text) ? '' : domainToASCII(text).replace(/\.$/, '');
  if (isDomain(domain)) return domain;
  const wanted = 'a name of the manifest, such as shop.example.com, also for a wildcard certificate';
  throw new ClusterError('usage', 'this is not a domain', { seen: text, wanted });
}

async function serviceOf({ services }: Session, domain: string, { service }: DomainOptions): Promise<string> {
  if (service !== undefined) return checkServiceName(service);
  const found = (await services.domains()).domains.find((one) => one.domain === domain);
  if (found?.certificate) return found.service;
  if (found) throw new ClusterError('refused', `the hosts of ${found.service} serve only plain HTTP`);
  throw new ClusterError('not-found', `no service has the domain ${domain}`, {
    next: '`claudecluster domains` lists them; to import a certificate before the deployment, add --service NAME',
  });
}

async function request(ctx: Context, action: 'renew' | 'forget', name: string, options: DomainOptions) {
  const domain = checkDomain(name);
  const service = await withSession(ctx, options, async (session) => {
    const service = await serviceOf(session, domain, options);
    await session.services.changeDomains({ do: action, service, domain });
    return service;
  });
  const text = `The leader gets a new certificate for ${domain}. Follow it with \`claudecluster domains\`.`;
  return printResult(ctx, options, { domain, service }, [line(text)]);
}

async function importOwn(ctx: Context, names: string[], options: ImportOptions): Promise<ExitCode> {
  const certificates = readPem(ctx, '--cert', options.cert);
  const key = options.key === undefined ? certificates : readPem(ctx, '--key', options.key);
  const asked = { what: 'passphrase', flag: '--passphrase-file', file: options.passphraseFile ?? '-' };
  const passphrase = isEncryptedKey(key) ? await readSecretInput(ctx, asked) : undefined;
  const nowMs = Date.parse(ctx.clock.wallIso());
  const checked = [...new Set(names.map(checkDomain))].map((domain) => ({
    domain,
    ...checkOwnCertificate({ certificates, key, passphrase }, domain, nowMs),
  }));
  const imported = await withSession(ctx, options, async (session) => {
    // All domains are checked before the first one changes.
    const prepared = await Promise.all(
      checked.map(async ({ domain, chain, privateKey, expiresAt }) => {
        const service = await serviceOf(session, domain, options);
        const publicKeys = (await session.services.recipients(service)).map(({ publicKey }) => publicKey);
        const key = sealSecret(certificateContext(service, domain), 'key', privateKey, publicKeys);
        return { service, domain, chain, key, expiresAt };
      }),
    );
    for (const { expiresAt: _, ...one } of prepared) await session.services.changeDomains({ do: 'import', ...one });
    return prepared.map(({ domain, service, expiresAt }) => ({ domain, service, expiresAt }));
  });
  const notes = checked.some(({ lacksIssuer }) => lacksIssuer)
    ? ['the file has no intermediate certificate; if your CA provides one, add it and import again']
    : [];
  const lines = imported.map(({ domain, service, expiresAt }) =>
    line(`Imported the certificate of ${domain} (${service}). Import the next one before ${expiresAt.slice(0, 10)}.`),
  );
  return printResult(ctx, options, { imported, notes }, [...lines, ...notes.map(noteLine)]);
}

async function exportCa(ctx: Context, options: GlobalOptions): Promise<ExitCode> {
  const { localCa } = await withSession(ctx, options, ({ services }) => services.domains());
  if (localCa !== null) return printResult(ctx, options, { localCa }, localCa);
  throw new ClusterError('not-found', 'the cluster has no local CA yet', {
    next: 'deploy a service with a domain under .localhost, .test or .internal',
  });
}

async function replaceKeys(ctx: Context, options: GlobalOptions & { yes?: boolean }): Promise<ExitCode> {
  const consequence = 'Clients that trust the local CA need the new one: claudecluster domains export-ca';
  if (!options.yes) throw new ClusterError('usage', 'confirm this with --yes', { seen: consequence });
  await withSession(ctx, options, ({ services }) => services.changeDomains({ do: 'replace-keys' }));
  return printResult(ctx, options, { replaced: true }, [line(`Replaced the keys. ${consequence}`)]);
}
