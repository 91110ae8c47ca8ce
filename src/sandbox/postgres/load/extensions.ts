/** The owners of extensions and of their objects, which pg_dump omits. */
import { type Client, literal } from './client.ts';

export interface ExtensionOwners {
  extensions: { name: string; owner: string }[];
  /** The statements for their objects. */
  members: string[];
}

/** Both queries have the column `owner`. One adds `extname`, the other `classid` and `objid`. */
async function queryOwners(client: Client, extensions: string, members: string): Promise<ExtensionOwners> {
  const json = await client.sql(`SELECT json_build_object(
    'extensions', ARRAY(SELECT json_build_object('name', extname, 'owner', pg_get_userbyid(owner)) FROM (${extensions}) e),
    'members', ARRAY(SELECT format('ALTER %s %s OWNER TO %s;', type, identity, owner::regrole)
      FROM (${members}) m, pg_identify_object(classid, objid, 0)))`);
  return JSON.parse(json);
}

/** Omits what the superuser owns. Throws ClusterError. */
export const readOwners = (client: Client): Promise<ExtensionOwners> =>
  queryOwners(
    client,
    'SELECT extname, extowner AS owner FROM pg_extension WHERE pg_get_userbyid(extowner) <> current_user',
    `SELECT classid, objid, s.refobjid AS owner FROM pg_depend d JOIN pg_shdepend s USING (classid, objid)
      WHERE d.deptype = 'e' AND s.deptype = 'o' AND dbid = (SELECT oid FROM pg_database WHERE datname = current_database())`,
  );

/** For a dump without owners: the database's owner gets all extensions, or those that it may create. Throws ClusterError. */
export function assumeOwners(client: Client, which: 'all' | 'creatable'): Promise<ExtensionOwners> {
  const extensions = `SELECT e.oid, extname, datdba AS owner, superuser FROM pg_database,
      pg_extension e JOIN pg_available_extension_versions ON name = extname AND installed
    WHERE datname = current_database() AND extname <> 'plpgsql' AND (${which === 'all'} OR trusted OR NOT superuser)`;
  // The objects of a trusted extension belong to the superuser, whoever creates it.
  const members = `SELECT classid, objid, owner FROM (${extensions}) e JOIN pg_depend ON refobjid = e.oid
    WHERE deptype = 'e' AND NOT superuser`;
  return queryOwners(client, extensions, members);
}

/** For extensions that the superuser has just created. No statement changes their owner. Throws ClusterError. */
export async function applyOwners(client: Client, { extensions, members }: ExtensionOwners): Promise<void> {
  const statements = extensions.map(
    ({ name, owner }) => `WITH changed AS (
        UPDATE pg_extension e SET extowner = r.oid FROM pg_roles r
        WHERE extname = ${literal(name)} AND rolname = ${literal(owner)} AND extowner <> r.oid
        RETURNING e.tableoid AS class, e.oid AS id, extowner)
      INSERT INTO pg_shdepend SELECT oid, class, id, 0, 'pg_authid'::regclass, extowner, 'o'
      FROM changed, pg_database WHERE datname = current_database();`,
  );
  await client.sql(statements.join('\n'));
  // Another version of the extension has other objects, and an array type follows its element.
  await client.attempt(members.join('\n'));
}
