/** `claudecluster operator …`: issues client certificates for users and programs outside the cluster. */
import { stringify } from 'yaml';
import { isAddress } from '../../base/address.ts';
import {
  type Context,
  clientConfigFile,
  deliver,
  type GlobalOptions,
  printRemark,
  printResult,
  withSession,
} from '../../client/context.ts';
import { parseCount } from '../../client/duration.ts';
import { type ExitCode, exit } from '../../client/exit-codes.ts';
import type { ServiceControl } from '../../deploy/service-api.ts';
import { ClusterError } from '../../errors.ts';
import { type Register, withGlobals } from '../register.ts';

interface OperatorOptions extends GlobalOptions {
  role: string;
  days: string;
  service?: string[];
  address?: string[];
}

const roles = ['operator', 'deployer', 'app-deployer', 'viewer'] as const;

const collect = (value: string, earlier: string[] | undefined): string[] => [...new Set([...(earlier ?? []), value])];

export const register: Register = (program) => {
  const operator = program.command('operator').description('manage client certificates for users and programs');
  withGlobals(operator.command('create'))
    .description('issue a client certificate and print a configuration file for use with --config')
    .argument('<NAME>', 'name of the user or program, as it appears in records and logs')
    .option(
      '--role <role>',
      'operator (full access), deployer (releases and updates), app-deployer (deploy, rollback and logs of --service) or viewer (read-only access)',
      'viewer',
    )
    .option(
      '--service <name>',
      'a service of an app-deployer, created if it is missing; may be repeated (default: none)',
      collect,
    )
    .option(
      '--address <host:port>',
      "a voter's address as seen from outside, such as behind NAT; it relays to the other nodes; may be repeated (default: the voters' own addresses)",
      collect,
    )
    .option('--days <count>', 'validity in days', '365')
    .examples(
      'claudecluster operator create ann --role deployer > ann.yaml',
      'claudecluster operator create ci --role app-deployer --service shop > ci.yaml',
    )
    .runs(create);
  withGlobals(operator.command('renew'))
    .description('replace the certificate in a client configuration with a new one')
    .examples('claudecluster operator renew', 'claudecluster operator renew --config ann.yaml')
    .runs(renew);
};

async function renew(ctx: Context, options: GlobalOptions): Promise<ExitCode> {
  const { renewOperator } = await import('../host/renew-operator.ts');
  const renewed = await renewOperator(ctx, await clientConfigFile(ctx, options));
  return printResult(ctx, options, renewed, `${renewed.name} has a new certificate, valid until ${renewed.until}\n`);
}

async function create(ctx: Context, name: string, options: OperatorOptions): Promise<ExitCode> {
  const role = roles.find((one) => one === options.role);
  if (role === undefined)
    throw new ClusterError('usage', `invalid --role ${options.role}`, { wanted: roles.join(', ') });
  const days = parseCount(options.days, '--days');
  const { service: services, address: outside } = options;
  const invalid = outside?.find((address) => !isAddress(address));
  if (invalid !== undefined) throw new ClusterError('usage', `invalid --address ${invalid}`, { wanted: 'HOST:PORT' });
  const [{ createRequest }, { fingerprint }, { serviceUris }] = await Promise.all([
    import('../../api/ca.ts'),
    import('../../api/trust.ts'),
    import('../../api/identity.ts'),
  ]);
  const rights = { role, ...(services && { services }) };
  serviceUris(rights); // Refuses a wrong combination before anything is created.
  const { csr, keyPem } = await createRequest();
  const config = await clientConfigFile(ctx, options);
  return withSession(ctx, { ...options, chooseConfig: async () => config }, async (session) => {
    const { control } = session;
    if (services !== undefined) await createMissing(ctx, session.services, services);
    const { nodes } = await control.status();
    const { certificate = '', ca } = await control.changeMembers(
      { do: 'certify', name, ...rights, days, csr },
      ctx.user,
    );
    const voters = nodes.filter((node) => node.role === 'voter');
    const route = outside ? { addresses: outside, relay: true } : await routeTo(ctx, config, voters);
    const names = voters.map((node) => node.nodeId);
    const text = stringify({ ...route, nodes: names, tls: { ca, cert: certificate, key: keyPem } });
    await deliver(ctx.stdout, text, {
      what: `the certificate of ${name}`,
      undone: 'it is revoked',
      undo: () =>
        control.changeMembers({ do: 'revoke', who: fingerprint(certificate), why: 'it was not delivered' }, ctx.user),
      next: () => `claudecluster certs revoke ${fingerprint(certificate)}`,
    });
    return exit.done;
  });
}

/** A single server listens on loopback, so its file needs the way through ssh that this client takes. */
async function routeTo(ctx: Context, config: string, voters: { address: string }[]): Promise<object> {
  const addresses = voters.map(({ address }) => address);
  const local = addresses.find((address) => address === '127.0.0.1:7420');
  if (local === undefined) return { addresses };
  const destination = (await import('../../config/client.ts')).loadClientConfig(config).ssh?.[local];
  const remark =
    destination === undefined
      ? `On another computer, add this line to the file: ssh: {"${local}": USER@HOST}`
      : `The file connects through \`ssh ${destination}\`. Edit its \`ssh\` if its owner logs in otherwise.`;
  await printRemark(ctx, `This cluster listens only on its server's loopback address. ${remark}`);
  return { addresses, ...(destination && { ssh: { [local]: destination } }) };
}

/** An app-deployer cannot create its services. */
async function createMissing(ctx: Context, services: ServiceControl, names: string[]): Promise<void> {
  const existing = new Set((await services.list()).map(({ name }) => name));
  for (const name of names.filter((one) => !existing.has(one))) {
    await services.create(name, ctx.user);
    await ctx.stderr.write(`Created the service ${name}.\n`);
  }
}
