/** `npm run bench:hosts -- --deploy` compares deployments of applications by claudecluster and other methods. */
import { copyFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { z } from 'zod';
import { repoRoot } from '../../../test/support/cli.ts';
import { type Comparison, measuredOn, packageInto } from '../comparison.ts';
import { writeInto } from '../table.ts';
import { atOnceParts, compareAtOnce } from './at-once.ts';
import { compareDeployments, deployMethods, parts } from './compare.ts';
import { compareWithDomain, domainParts } from './domain.ts';
import { compareWithImage, imageParts } from './image.ts';
import { compareOnServer, serverParts } from './server.ts';
import { startSite } from './site.ts';
import { compareVariants, variantParts } from './variants.ts';

const names = deployMethods.map(({ name }) => name.toLowerCase());

/** Each table has its own hosts. */
const tables = {
  server: { hostCount: 3, bareCount: 2, also: [], parts: serverParts, compare: compareOnServer },
  variants: { hostCount: 2, bareCount: 1, also: [], parts: variantParts, compare: compareVariants },
  domain: { hostCount: 9, bareCount: 6, also: [], parts: domainParts, compare: compareWithDomain },
  image: { hostCount: 1, also: ['buildah', 'netavark'], plainDisk: true, parts: imageParts, compare: compareWithImage },
  'at-once': { hostCount: 1, also: [], parts: atOnceParts, compare: compareAtOnce },
  methods: { hostCount: 3, also: ['ansible-core', 'capistrano', 'socat'], parts, compare: compareDeployments },
};
/** Single ratios vary by a fifth, so these tables take more rounds. */
const tablesInTurns = ['server', 'variants', 'domain'];
/** The other parts take longer than their rows are worth in each release. */
const publishedParts: Record<string, string[]> = {
  methods: ['node-red', 'faults'],
  image: ['node-red', 'archive'],
  'at-once': ['small'],
};
const tableNames = Object.keys(tables) as (keyof typeof tables)[];
const allParts = [...new Set(Object.values(tables).flatMap((table) => table.parts))];

const help = `Usage: npm run bench:hosts -- --deploy [--table TABLE]… [--only METHOD]… [--part PART]… [OPTION]…

  --table TABLE   server     one server that builds, with a domain, against a script and pm2 (12 minutes)
                  variants   the same server through ssh, and with many installed files (7 minutes)
                  domain     three hosts with a domain, against a script and Nomad (12 minutes)
                  image      one server: an image against the same application as a directory (10 minutes)
                  at-once    one server: several services at once against one, with the default soak (7 minutes)
                  methods    three hosts without a domain, by all methods (half an hour)
  --only METHOD   methods: ${names.join(', ')}. Ratios need the script
  --part PART     node-red   first deployment, one changed file and its processor time
                  next       server: the same for Next.js
                  archive    image, with node-red: the same as an archive, and with image.readOnly
                  large      image: the rows of node-red with --files more files
                  memory     server, with node-red or next: claudecluster's peak memory
                  traffic    server and domain, with node-red: failed requests, and a release that crashes
                  ssh        variants: a deployment and "status" through ssh
                  install    variants: the time with many files from a cached install
                  small      at-once: five small web servers. There, node-red is five copies of Node-RED
                  fifteen    at-once: 15 small web servers
                  rollback   methods: node-red, and claudecluster's rollback against three starts and soaks
                  binary     methods: the rows of node-red for one binary of 30 MB
                  files      methods: claudecluster's processor time and memory with many files
                  faults     methods: a crashing version and a killed controller, behind HAProxy
  --runs N        changes whose median counts (default 15 for server, variants and domain, else 7)
  --files N       the larger application of "files" and "install" (default 100000). The smaller one has a tenth
  --package FILE  measure this Debian package, such as another commit's (default: package the working tree)
  --verbose       print each deployment's processor time by machine and unit, and its events
  --trace         print each deployment's processes with their memory, which slows it down
  --write         put the tables, without their slowest parts, into docs/internals/ and README.md;
                  takes only --table and --verbose

Example: --deploy --table server --part node-red --verbose
The hosts run Debian 13, unless HOSTS_DEBIAN=12. The first run also installs Node-RED, Next.js, Go and the peers.
Exit codes: 0 measured · 1 measurement failed · 2 usage
`;

const flags = z.object({
  only: z.array(z.string().toLowerCase().pipe(z.enum(names))).default(names),
  table: z.array(z.enum(tableNames)).default(tableNames),
  part: z.array(z.enum(allParts)).default(allParts),
  runs: z.coerce.number().int().min(1).max(50).optional(),
  files: z.coerce.number().int().positive().multipleOf(10).default(100_000),
});

export const deployments: Comparison = {
  help,
  parse(args) {
    const [flag, text, texts] = [{ type: 'boolean' }, { type: 'string' }, { type: 'string', multiple: true }] as const;
    const options = {
      table: texts,
      only: texts,
      part: texts,
      runs: text,
      files: text,
      package: text,
      verbose: flag,
      trace: flag,
      write: flag,
    };
    const { write, verbose, table, ...rest } = parseArgs({ args, options }).values;
    if (write && Object.keys(rest).length > 0) throw new Error('--write takes only --table and --verbose');
    const { data, error } = flags.safeParse({ ...rest, table });
    if (error) throw new Error(error.issues.map(({ path, message }) => `--${String(path[0])}: ${message}`).join('\n'));
    const methods = deployMethods.filter(({ name }) => data.only.includes(name.toLowerCase()));
    const chosen = data.table.filter((name) => tables[name].parts.some((part) => data.part.includes(part)));
    if (chosen.length === 0) throw new Error(`--table ${data.table.join(', ')} has no part ${data.part.join(', ')}`);
    const choice = { ...data, methods, parts: data.part, verbose, trace: rest.trace };
    return async (packages, defer) => {
      if (rest.package === undefined) await packageInto(packages, { debOnly: true });
      else copyFileSync(rest.package, join(packages, 'this.deb'));
      for (const name of chosen) {
        const site = await startSite(packages, tables[name]);
        let stopping: Promise<void> | undefined;
        const stop = (): Promise<void> => (stopping ??= site.fleet.stop());
        defer(stop);
        const published = write && publishedParts[name] && { parts: publishedParts[name] };
        const runs = data.runs ?? (tablesInTurns.includes(name) ? 15 : 7);
        const { figures, readme } = await tables[name].compare(site, { ...choice, runs, ...published });
        const text = `${figures}\n\n${measuredOn()}`;
        console.log(`\n${text}`);
        if (write) {
          const page = name === 'image' ? 'figures' : 'comparisons';
          writeInto(join(repoRoot, `docs/internals/${page}.md`), `--deploy --table ${name} --write`, text);
          if (readme) writeInto(join(repoRoot, 'README.md'), `--deploy --table ${name} --write`, readme);
        }
        await stop();
      }
    };
  },
};
