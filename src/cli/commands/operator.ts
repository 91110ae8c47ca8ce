/** `claudecluster operator …`: issues client certificates for users and programs outside the cluster. */
import { stringify } from 'yaml';
import { ClusterError } from '../../errors.ts';
import { type Context, configFile, deliver, type GlobalOptions, jsonLine, withSession } from '../../front/context.ts';
import { parseCount } from '../../front/duration.ts';
import { type ExitCode, exit, exitCodesHelp } from '../../front/exit-codes.ts';
import { examples, optionsOf, type Register, withGlobals } from '../register.ts';

interface OperatorOptions extends GlobalOptions {
  role: string;
  days: string;
}

const roles = ['operator', 'deployer', 'viewer'] as const;

export const register: Register = ({ program, ctx, run }) => {
  const operator = program.command('operator').description('manage client certificates for users and programs');
  withGlobals(operator.command('create'))
    .description('issue a client certificate and print a configuration file for use with --config')
    .argument('<NAME>', 'name of the user or program, as it appears in records and logs')
    .option(
      '--role <role>',
      'operator (full access), deployer (releases and updates) or viewer (read-only access)',
      'viewer',
    )
    .option('--days <count>', 'validity in days', '365')
    .addHelpText('after', examples('claudecluster operator create ann --role deployer > ann.yaml'))
    .addHelpText('after', exitCodesHelp)
    .action((name: string, _: unknown, self) => run(create(ctx, name, optionsOf<OperatorOptions>(self))));
  withGlobals(operator.command('renew'))
    .description('replace the certificate in a client configuration with a new one')
    .addHelpText('after', examples('claudecluster operator renew', 'claudecluster operator renew --config ann.yaml'))
    .addHelpText('after', exitCodesHelp)
    .action((_: unknown, self) => run(renew(ctx, optionsOf(self))));
};

async function renew(ctx: Context, options: GlobalOptions): Promise<ExitCode> {
  const { renewOperator } = await import('../host/renew-operator.ts');
  const renewed = await renewOperator(ctx, configFile(ctx, options));
  if (options.json) await jsonLine(ctx, renewed);
  else await ctx.stdout.write(`${renewed.name} has a new certificate, valid until ${renewed.until}\n`);
  return exit.done;
}

async function create(ctx: Context, name: string, options: OperatorOptions): Promise<ExitCode> {
  const role = roles.find((one) => one === options.role);
  if (role === undefined)
    throw new ClusterError('usage', `invalid --role ${options.role}`, { wanted: roles.join(', ') });
  const days = parseCount(options.days, '--days');
  const [{ createRequest }, { fingerprint }] = await Promise.all([
    import('../../grpc/ca.ts'),
    import('../../grpc/trust.ts'),
  ]);
  const { csr, keyPem } = await createRequest();
  return withSession(ctx, options, async ({ control }) => {
    const { nodes } = await control.status();
    const { certificate = '', ca } = await control.changeMembers({ do: 'certify', name, role, days, csr }, ctx.user);
    const voters = nodes.filter((node) => node.role === 'voter');
    const [addresses, names] = [voters.map((node) => node.address), voters.map((node) => node.nodeId)];
    const text = stringify({ addresses, nodes: names, tls: { ca, cert: certificate, key: keyPem } });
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
