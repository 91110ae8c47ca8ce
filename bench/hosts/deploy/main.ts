/** `npm run bench:hosts -- --deploy` compares deployments of applications by claudecluster and three other methods. */
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { z } from 'zod';
import { repoRoot } from '../../../test/support/cli.ts';
import { type Comparison, measuredOn, packageInto } from '../comparison.ts';
import { writeInto } from '../table.ts';
import { compareDeployments, deployMethods, parts } from './compare.ts';
import { deploymentTable } from './rows.ts';
import { startSite } from './site.ts';

const names = deployMethods.map(({ name }) => name.toLowerCase());

const help = `Usage: npm run bench:hosts -- --deploy [--only METHOD]… [--part PART]… [OPTION]…

  --only METHOD   ${names.join(', ')}. Ratios need the script
  --part PART     node-red   first deployment, one changed file, processor time and disk
                  rollback   the same, and claudecluster's rollback against three starts and soaks
                  domain     one changed file side by side, against the script's in place
                  binary     the rows of node-red for one binary of 30 MB
                  files      claudecluster's processor time and memory with many files
                  faults     a crashing version and a killed controller, behind HAProxy
  --runs N        changes whose median counts (default 3). The disk is measured after the third
  --files N       the larger application of "files" (default 100000). The smaller one has a tenth
  --verbose       print each deployment's processor time by machine and unit, and its events
  --trace         print each deployment's processes with their memory, which slows it down
  --write         put the table into docs/internals/comparisons.md and README.md; takes no option but --verbose

Example: --deploy --only script --only claudecluster --part node-red --verbose
The hosts run Debian 13, unless HOSTS_DEBIAN=12. Everything takes about half an hour; the first run also installs
Node-RED and Go. Exit codes: 0 measured · 1 measurement failed · 2 usage
`;

const flags = z.object({
  only: z.array(z.string().toLowerCase().pipe(z.enum(names))).default(names),
  part: z.array(z.enum(parts)).default(parts),
  runs: z.coerce.number().int().min(1).max(50).default(3),
  files: z.coerce.number().int().positive().multipleOf(10).default(100_000),
});

export const deployments: Comparison = {
  help,
  parse(args) {
    const [flag, text, texts] = [{ type: 'boolean' }, { type: 'string' }, { type: 'string', multiple: true }] as const;
    const options = { only: texts, part: texts, runs: text, files: text, verbose: flag, trace: flag, write: flag };
    const { write, verbose, ...rest } = parseArgs({ args, options }).values;
    if (write && Object.keys(rest).length > 0) throw new Error('--write needs a full run without --trace');
    const { data, error } = flags.safeParse(rest);
    if (error) throw new Error(error.issues.map(({ path, message }) => `--${String(path[0])}: ${message}`).join('\n'));
    const methods = deployMethods.filter(({ name }) => data.only.includes(name.toLowerCase()));
    return async (packages, defer) => {
      await packageInto(packages, { debOnly: true });
      const site = await startSite(packages);
      defer(site.fleet.stop);
      const columns = await compareDeployments(site, {
        ...data,
        methods,
        parts: data.part,
        verbose,
        trace: rest.trace,
      });
      const table = `${deploymentTable(columns, data.files, 'figures')}\n\n${measuredOn()}`;
      console.log(table);
      if (!write) return;
      writeInto(join(repoRoot, 'docs/internals/comparisons.md'), '--deploy --write', table);
      writeInto(join(repoRoot, 'README.md'), '--deploy --write', deploymentTable(columns, data.files, 'readme'));
    };
  },
};
