/** Loads the dump of another server, with its provider's roles, triggers and extensions, into a database of `app`. */
import { ClusterError } from '../../../errors.ts';
import type { ImportResult } from '../../../services/database-import.ts';
import { applicationName as app } from '../../../services/postgres.ts';
import {
  type Archive,
  describeEntry,
  type Entry,
  type Failure,
  hasRows,
  listEntries,
  restoreEntries,
} from '../load/archive.ts';
import { identifier } from '../load/client.ts';
import { applyOwners, assumeOwners } from '../load/extensions.ts';
import { loadArchive } from '../load/load.ts';
import { keepPaths } from '../load/relax.ts';
import { advice } from './advice.ts';
import { copyExtensions, copySettings } from './surroundings.ts';

/** These serve the old server. A provider's event triggers would also break migrations here. */
const ofProvider = ({ name }: Entry): boolean => /^(EVENT TRIGGER|PUBLICATION|SUBSCRIPTION|SECURITY LABEL) /.test(name);
/** The superuser creates these before all others. */
const isFoundation = ({ name }: Entry): boolean => /^(SCHEMA|EXTENSION) /.test(name);
const isTable = ({ name }: Entry): boolean => /^TABLE (?!DATA |ATTACH )/.test(name);
const isLargeObject = ({ name }: Entry): boolean => /^(BLOBS?|LARGE OBJECT) /.test(name);
const isNoLoss = ({ name, error }: Failure): boolean =>
  /^COMMENT /.test(name) || /^schema .* already exists/.test(error);
const withoutRights = ['--no-owner', '--no-acl'];

/** Such as the rows of vault.secrets: the entry lacks its schema or a relation in it, which only an extension creates. */
function isPartOfExtension(failure: Failure): boolean {
  const schema = /^(?:schema|relation) "([^".]+).*" does not exist/.exec(failure.error)?.[1];
  return !isTable(failure) && failure.name.replace(/^([A-Z]+ )+/, '').startsWith(`${schema} `);
}

function cannotImport(causes: Failure[], missing: Failure[]): ClusterError {
  const install =
    missing.length > 0
      ? 'if it needs a missing extension, add that package to `packages` and run `claudecluster setup`. '
      : '';
  return new ClusterError(
    'verify-failed',
    `PostgreSQL cannot import ${causes.slice(0, 3).map(describeEntry).join('; ')}`,
    {
      ...(missing.length > 0 && { seen: missing.map(describeEntry).join('; ') }),
      next: causes.some(isLargeObject) ? advice.largeObjects : `${install}--skip-failed imports all the rest`,
    },
  );
}

/** As with a hosted database, `app` may use the tables of extensions, such as spatial_ref_sys. */
const handOver = `SELECT format('ALTER SCHEMA %I OWNER TO ${app}', nspname) FROM pg_namespace
    WHERE nspname !~ '^(pg_|information_schema$)' \\gexec
  SELECT format('GRANT ALL ON %s TO ${app}', unnest(extconfig)::regclass) FROM pg_extension \\gexec`;

/** Throws ClusterError. The caller then drops the database, and the role of the same name. */
export async function loadForeignDump(
  archive: Archive,
  skipFailed: boolean,
): Promise<Omit<ImportResult, 'replaced' | 'sortOrder'>> {
  const { client, file } = archive;
  const entries = await listEntries(archive);
  if (!entries.some(isTable))
    throw new ClusterError('verify-failed', 'the dump creates no table', {
      next: "dump the application's database, without --data-only",
    });
  const missing = (await restoreEntries(archive, entries.filter(isFoundation), withoutRights)).filter(
    (one) => !isNoLoss(one),
  );
  await copyExtensions(client);
  await applyOwners(client, await assumeOwners(client, 'all'));
  await client.sql(`CREATE ROLE ${client.database} SUPERUSER; ${handOver}`);
  const notes = await copySettings(archive);
  const leftOut = [...entries.filter(ofProvider), ...missing];
  const failed: Failure[] = [];
  const roles: string[] = [];

  const restoreAs = async (role: string, chosen: Entry[], options: string[]): Promise<Failure[]> => {
    const failures = await restoreEntries(archive, chosen, [...withoutRights, `--role=${role}`, ...options]);
    // Policies name roles. One that owned tables was the application's, so its policies now apply to `app`.
    const name = failures
      .map(({ error }) => /^role "(.*)" does not exist$/.exec(error)?.[1])
      .find((one) => one && !roles.includes(one));
    if (name === undefined) return failures.filter((one) => !isNoLoss(one));
    const wasOwner = entries.some((entry) => isTable(entry) && entry.owner === name);
    await client.attempt(`CREATE ROLE ${identifier(name)} ${wasOwner ? `ROLE ${app}` : ''}`);
    roles.push(name);
    return restoreAs(role, failures, options);
  };
  await loadArchive(archive, {
    async restore(chosen, options) {
      const failures = await restoreAs(
        app,
        chosen.filter((one) => !ofProvider(one) && !isFoundation(one)),
        options,
      );
      // Only a superuser creates a function in C, an operator class or a foreign server.
      const denied = failures.filter(
        ({ name, error }) => /^(permission denied|must be|only superuser)/.test(error) && !/ DATA /.test(name),
      );
      if (denied.length === 0) return failures;
      const again = new Map((await restoreAs(client.database, denied, options)).map((one) => [one.id, one]));
      await client.sql(`REASSIGN OWNED BY ${client.database} TO ${app}`);
      return failures.flatMap((one) => (denied.includes(one) ? (again.get(one.id) ?? []) : one));
    },
    onFailures(failures) {
      const causes = failures.filter((one) => missing.length === 0 || !isPartOfExtension(one));
      if (causes.length > 0 && !skipFailed) throw cannotImport(causes, missing);
      failed.push(...failures);
    },
  });

  // The tables of a missing extension are no loss only while they are empty.
  for (const failure of skipFailed ? [] : failed.filter(({ name }) => name.startsWith('TABLE DATA ')))
    if (await hasRows(archive, failure)) throw cannotImport([failure], missing);
  leftOut.push(...failed);

  const forced = await client.sql(`DROP ROLE ${client.database};
    SELECT string_agg(oid::regclass::text, ', ') FROM pg_class WHERE relrowsecurity AND relforcerowsecurity`);
  if (roles.length > 0)
    notes.push(`The dump names roles that now exist without a login or rights: ${roles.join(', ')}.`);
  if (forced)
    notes.push(`These tables force row security, so ${app} sees only the rows that a policy gives it: ${forced}.`);
  const from = /Dumped from database version: (\d+)/.exec(await client.run(['pg_restore', '--list', file]))?.[1];
  notes.push(...(await keepPaths(client, Number(from))));
  const tables = entries.filter(isTable).length - leftOut.filter(isTable).length;
  return { tables, leftOut: leftOut.map(describeEntry), notes };
}
