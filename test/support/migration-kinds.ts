/**
 * Kinds of migration, each with the queries of a release that it may break. The kinds follow the checks of
 * strong_migrations (github.com/ankane/strong_migrations) and the rules of Squawk (github.com/sbdchd/squawk), without
 * those for MySQL and for style. The SQL is ours.
 */

export interface MigrationKind {
  /** The guide lists the kinds that only warn by these words. Several cases may share them. */
  kind: string;
  /** Tells such cases apart. */
  when?: string;
  /** Adds to `shop`. */
  setup?: string;
  /** The queries of an earlier release, and then the migration that came with the running one. */
  earlier?: { queries: string[]; migration?: string };
  /** What the running release sends. */
  queries: string[];
  migration: string;
  /** Whether one of the queries really fails or returns something else afterwards. */
  breaks: boolean;
  verdict: 'refusal' | 'warning' | 'tick';
  /** The verdict of a PostgreSQL that merges the queries of several tables, if it differs. */
  merged?: 'warning';
  /** The object that a warning names. */
  names?: string;
}

export const shop = `CREATE TYPE status AS ENUM ('open', 'paid');
  CREATE TABLE users (id serial PRIMARY KEY, name varchar(20), mail text, phone text, plan text NOT NULL DEFAULT 'free');
  CREATE TABLE orders (id serial PRIMARY KEY, user_id int, ref int, status status, total int);
  CREATE TABLE stock (sku text UNIQUE, count int);
  INSERT INTO users (name, mail, phone) VALUES ('Ann', 'ann@example.com', '1'), ('Bob', 'bob@example.com', '2');
  INSERT INTO orders (user_id, ref, status, total) VALUES (1, 42, 'paid', 10);
  INSERT INTO stock VALUES ('a', 1);`;

const readUser = 'SELECT id, name, mail FROM users WHERE id = 1';
const addUser = "INSERT INTO users (name, mail) VALUES ('Ann', 'ann@example.com')";
const removeUser = 'DELETE FROM users WHERE id = 1';
const addOrder = "INSERT INTO orders (user_id, ref, status, total) VALUES (9, 42, 'open', 0)";
const upsert = "INSERT INTO stock (sku, count) VALUES ('a', 1) ON CONFLICT (sku) DO UPDATE SET count = excluded.count";
const everyday = [
  ...[readUser, addUser, removeUser, addOrder, upsert],
  "UPDATE users SET name = 'Anna' WHERE id = 1",
  'SELECT count(*), sum(total * 2) FROM users JOIN orders ON user_id = users.id',
  'SELECT * FROM stock',
];
const trigger = (body: string): string => `CREATE FUNCTION guard() RETURNS trigger LANGUAGE plpgsql
  AS $$ BEGIN ${body}; RETURN NEW; END $$; CREATE TRIGGER guard BEFORE INSERT ON users FOR EACH ROW EXECUTE FUNCTION guard()`;

type Details = Pick<MigrationKind, 'when' | 'setup' | 'earlier'>;

const refused = (kind: string, migration: string, query: string, details: Details = {}): MigrationKind => ({
  ...{ kind, migration, queries: [query], breaks: true, verdict: 'refusal' },
  ...details,
});
const warned = (
  kind: string,
  names: string,
  migration: string,
  query: string,
  details: Details = {},
): MigrationKind => ({
  ...refused(kind, migration, query, details),
  verdict: 'warning',
  names,
});
const harmless = (kind: string, migration: string, details: Details & { queries?: string[] } = {}): MigrationKind => ({
  ...{ kind, migration, queries: everyday, breaks: false, verdict: 'tick' },
  ...details,
});

const inOldNames = `INSERT INTO stock SELECT phone, crm.twice(leads.id) FROM users, crm.leads
  WHERE name IS DISTINCT FROM mail AND plan::status IS NULL ON CONFLICT ON CONSTRAINT stock_sku_key DO NOTHING`;
const inNewNames = `INSERT INTO stock SELECT phone, sales.doubled(leads.id) FROM users, sales.leads
  WHERE name IS DISTINCT FROM email AND plan::stage IS NULL ON CONFLICT ON CONSTRAINT one_sku DO NOTHING`;

const refusals = [
  refused('dropping a column', 'ALTER TABLE users DROP mail', readUser),
  refused('dropping a column', 'ALTER TABLE users DROP phone', 'SELECT id, email, phone FROM users', {
    when: 'after the rename of another',
    earlier: { queries: ['SELECT id, mail, phone FROM users'], migration: 'ALTER TABLE users RENAME mail TO email' },
  }),
  refused('dropping a column', 'ALTER TABLE people DROP mail', "UPDATE people SET mail = 'a' WHERE people.id = 1", {
    when: 'after the rename of its table',
    earlier: {
      queries: ["UPDATE users SET mail = 'a' WHERE users.id = 1"],
      migration: 'ALTER TABLE users RENAME TO people',
    },
  }),
  refused('dropping a column', 'ALTER TABLE crm.users DROP mail', 'SELECT users.mail FROM crm.users', {
    when: 'after its table has moved to another schema',
    earlier: {
      queries: ['SELECT users.mail FROM users'],
      migration: 'CREATE SCHEMA crm; ALTER TABLE users SET SCHEMA crm',
    },
  }),
  refused('dropping a column', 'ALTER TABLE users DROP phone', inNewNames, {
    when: 'after the rename of a schema, a function, a type and a constraint',
    setup:
      'CREATE SCHEMA crm; CREATE TABLE crm.leads (id int); CREATE FUNCTION crm.twice(int) RETURNS int RETURN 2 * $1',
    earlier: {
      queries: [inOldNames],
      migration: `ALTER SCHEMA crm RENAME TO sales; ALTER FUNCTION sales.twice RENAME TO doubled; ALTER TYPE status RENAME TO stage;
        ALTER TABLE stock RENAME CONSTRAINT stock_sku_key TO one_sku; ALTER TABLE users RENAME mail TO email`,
    },
  }),
  refused('renaming a column', 'ALTER TABLE users RENAME mail TO email', addUser),
  refused('dropping a table', 'DROP TABLE users', readUser),
  refused('renaming a table', 'ALTER TABLE users RENAME TO people', removeUser),
  refused('replacing a table', 'DROP TABLE users; CREATE TABLE users (id int, name text)', readUser),
  refused('moving a table to another schema', 'CREATE SCHEMA crm; ALTER TABLE users SET SCHEMA crm', readUser),
  refused('renaming a schema', 'ALTER SCHEMA crm RENAME TO sales', 'SELECT id FROM crm.leads', {
    setup: 'CREATE SCHEMA crm; CREATE TABLE crm.leads (id int)',
  }),
  refused('dropping a view', 'DROP VIEW names', 'SELECT name FROM names', {
    setup: 'CREATE VIEW names AS SELECT name FROM users',
  }),
  refused('dropping a function', 'DROP FUNCTION twice', 'SELECT twice(total) FROM orders', {
    setup: 'CREATE FUNCTION twice(int) RETURNS int RETURN 2 * $1',
  }),
  refused('dropping an extension', 'DROP EXTENSION pg_trgm', 'SELECT similarity(name, mail) FROM users', {
    setup: 'CREATE EXTENSION pg_trgm',
  }),
  refused(
    'renaming a type',
    'ALTER TYPE status RENAME TO stage',
    "SELECT id FROM orders WHERE status = 'paid'::status",
  ),
  refused(
    "widening an upsert's unique index",
    'ALTER TABLE stock ADD shop int NOT NULL DEFAULT 1, DROP CONSTRAINT stock_sku_key, ADD UNIQUE (shop, sku)',
    upsert,
  ),
  refused(
    'dropping a unique index',
    'DROP INDEX codes_code',
    "INSERT INTO codes VALUES ('a') ON CONFLICT (code) DO NOTHING",
    {
      setup: `CREATE DOMAIN code AS text NOT NULL; CREATE TABLE codes (code code); CREATE UNIQUE INDEX codes_code ON codes (code)`,
    },
  ),
  refused(
    'renaming a constraint',
    'ALTER TABLE stock RENAME CONSTRAINT stock_sku_key TO one_sku',
    "INSERT INTO stock VALUES ('a', 1) ON CONFLICT ON CONSTRAINT stock_sku_key DO NOTHING",
  ),
  refused('adding a json column under DISTINCT', 'ALTER TABLE users ADD extra json', 'SELECT DISTINCT * FROM users'),
  refused(
    'adding a column that makes a name ambiguous',
    'ALTER TABLE orders ADD name text',
    'SELECT name FROM users JOIN orders ON user_id = users.id',
  ),
  refused(
    'making a column an identity',
    'ALTER TABLE stock ALTER count SET NOT NULL, ALTER count ADD GENERATED ALWAYS AS IDENTITY',
    "INSERT INTO stock (sku, count) VALUES ('b', 1)",
  ),
  refused('revoking a privilege', 'REVOKE INSERT ON users FROM app', addUser),
];

const toUsers = 'ALTER TABLE orders ADD CONSTRAINT buyer FOREIGN KEY (user_id) REFERENCES users';
const requireAge = 'ALTER TABLE users ADD age int NOT NULL DEFAULT 0; ALTER TABLE users ALTER age DROP DEFAULT';
const requirePhone = 'ALTER TABLE users ALTER phone SET NOT NULL';
const inStock = (language: string, body: string): string =>
  `CREATE FUNCTION in_stock(wanted text) RETURNS int LANGUAGE ${language} AS $$ ${body} $$`;
const audit = `CREATE TABLE audit (who text); ${trigger('INSERT INTO audit (who) VALUES (NEW.name)')}`;
const secure = 'ALTER TABLE users ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY';
const events = `CREATE TABLE events (day int) PARTITION BY RANGE (day);
  CREATE TABLE early PARTITION OF events FOR VALUES FROM (0) TO (9)`;
const required = 'requiring a column that an INSERT omits';
const omittedValue = 'constraining a column that an INSERT omits';
const usedInCode = 'dropping what a function or trigger always uses';

/** Their texts still plan, but they fail with any constants. */
const decided = [
  refused(required, requireAge, addUser, { when: 'a new column' }),
  refused(required, requirePhone, addUser, { when: 'an old column' }),
  refused(required, 'ALTER TABLE users ALTER plan DROP DEFAULT', addUser, { when: 'it loses its default' }),
  refused(required, requirePhone, "INSERT INTO users VALUES (DEFAULT, 'Ann', 'a', DEFAULT) RETURNING phone", {
    when: 'it says DEFAULT',
  }),
  refused(required, requireAge, "INSERT INTO users (name) VALUES ('Ann'), ('Bob')", { when: 'several rows' }),
  refused(
    required,
    requireAge,
    'WITH added AS (INSERT INTO users (name) SELECT sku FROM stock RETURNING name) TABLE added',
    { when: 'in a WITH' },
  ),
  refused(required, requireAge, "INSERT INTO users (name) VALUES (DATE '2020-01-01')", {
    when: 'its text needs NULLs to plan',
  }),
  refused(required, requireAge, "INSERT INTO names VALUES ('Ann')", {
    when: 'through a view',
    setup: 'CREATE VIEW names AS SELECT name FROM users',
  }),
  refused(
    required,
    requireAge,
    'MERGE INTO users USING stock ON sku = name WHEN NOT MATCHED THEN INSERT (name) VALUES (sku)',
    { when: 'a MERGE' },
  ),
  refused(required, `ALTER TABLE users DROP phone; ${requireAge}`, addUser, {
    when: 'a trigger sets another column',
    setup: trigger('NEW.name := trim(NEW.name)'),
  }),
  refused(
    required,
    'ALTER TABLE stock ADD shop int NOT NULL DEFAULT 1; ALTER TABLE stock ALTER shop DROP DEFAULT',
    upsert,
    { when: 'an upsert' },
  ),
  refused(required, 'CREATE DOMAIN place AS text NOT NULL; ALTER TABLE audit ADD at place', addUser, {
    when: 'the INSERT of a trigger',
    setup: audit,
  }),
  refused(required, 'DROP TRIGGER guard ON users', addUser, {
    when: 'the trigger that filled it is dropped',
    setup: `${requirePhone}; ${trigger("NEW.phone := 'none'")}`,
  }),
  refused(
    omittedValue,
    'ALTER TABLE users ADD age int; UPDATE users SET age = 1; ALTER TABLE users ADD CHECK (age IS NOT NULL)',
    addUser,
    { when: 'a check refuses NULL' },
  ),
  refused(
    omittedValue,
    "UPDATE users SET plan = 'basic'; ALTER TABLE users ADD CHECK (plan IN ('basic', 'pro'))",
    addUser,
    { when: 'a check refuses the default' },
  ),
  refused(omittedValue, "ALTER TABLE stock ADD code text DEFAULT '' UNIQUE", "INSERT INTO stock (sku) VALUES ('b')", {
    when: 'the default must be unique',
  }),
  refused(usedInCode, 'ALTER TABLE users DROP phone', addUser, {
    when: "a trigger's column",
    setup: trigger('NEW.phone := trim(NEW.phone)'),
  }),
  refused(usedInCode, 'ALTER TABLE audit RENAME who TO name', addUser, {
    when: 'a column that a trigger writes',
    setup: audit,
  }),
  refused(usedInCode, 'DROP TABLE audit', addUser, {
    when: "a trigger's branch for this operation",
    setup: `CREATE TABLE audit (who text);
      ${trigger("IF TG_OP = 'DELETE' THEN RETURN OLD; ELSIF (TG_OP = 'INSERT') THEN INSERT INTO audit VALUES (NEW.name); END IF")}`,
  }),
  refused(usedInCode, 'DROP TABLE stock', "SELECT in_stock('a')", {
    when: "a function's table",
    setup: inStock('plpgsql', 'BEGIN RETURN (SELECT sum(count) FROM stock); END'),
  }),
  refused(usedInCode, 'ALTER TABLE stock DROP count', "SELECT in_stock('a')", {
    when: 'a function has variables',
    setup: inStock('plpgsql', 'DECLARE n int; BEGIN SELECT count INTO n FROM stock WHERE sku = wanted; RETURN n; END'),
  }),
  refused(usedInCode, 'ALTER TABLE stock DROP count', "SELECT in_stock('a')", {
    when: 'a function in SQL',
    setup: inStock('sql', 'SELECT count FROM stock WHERE sku = $1'),
  }),
  refused('adding a trigger that always raises an error', trigger("RAISE 'closed'"), addUser),
  refused('forcing row security without a policy', secure, addUser, { when: 'a write' }),
  refused(
    'forcing row security without a policy',
    `${secure}; CREATE POLICY adds ON users FOR INSERT WITH CHECK (true)`,
    readUser,
    { when: 'a read' },
  ),
  refused('emptying a materialized view', 'REFRESH MATERIALIZED VIEW totals WITH NO DATA', 'SELECT sum FROM totals', {
    setup: 'CREATE MATERIALIZED VIEW totals AS SELECT sum(total) FROM orders',
  }),
  refused(
    'detaching the last partition',
    'ALTER TABLE events DETACH PARTITION early',
    'INSERT INTO events VALUES (1)',
    { setup: events },
  ),
  refused('restarting a sequence below its rows', 'ALTER SEQUENCE users_id_seq RESTART', addUser, {
    setup: 'INSERT INTO users (name) SELECT generate_series(1, 20)',
  }),
  refused("revoking the right to a column's sequence", 'REVOKE ALL ON users_id_seq FROM app', addUser),
  refused('making the role read-only', 'ALTER ROLE app SET default_transaction_read_only = on', addUser),
  refused(
    'dropping a unique index',
    'DROP INDEX free_name',
    "INSERT INTO users (name) VALUES ('Ann') ON CONFLICT (name) WHERE plan = 'free' DO NOTHING",
    {
      when: 'an upsert needs a partial index',
      setup: "CREATE UNIQUE INDEX free_name ON users (name) WHERE plan = 'free'",
    },
  ),
];

const blog = `CREATE TABLE plans (id int PRIMARY KEY, title text); CREATE TABLE posts (id int PRIMARY KEY, body text, seen int)`;
const tenants = ['a', 'b']
  .map((name) => `CREATE SCHEMA ${name}; CREATE TABLE ${name}.notes (id int, body text)`)
  .join(';');
const byAlias = [
  'SELECT p0.id, p0.title FROM plans AS p0 WHERE p0.id = 1',
  'SELECT p0.id, p0.body FROM posts AS p0 WHERE p0.id = 1',
];

/** PostgreSQL 18 keeps only the first of the two texts, and the migration breaks the second. */
const hidden = (when: string, names: string, migration: string, setup: string, queries: string[]): MigrationKind => ({
  ...refused('breaking the second of two similar queries', migration, '', { when, setup }),
  queries,
  merged: 'warning',
  names,
});
const merges = [
  hidden('one alias', 'posts.body', 'ALTER TABLE posts DROP body', blog, byAlias),
  hidden('its table is dropped', 'posts', 'DROP TABLE posts', blog, byAlias),
  hidden('its privilege is revoked', 'posts', 'REVOKE SELECT ON posts FROM app', blog, byAlias),
  hidden(
    'a column was dropped before',
    'posts.seen',
    'ALTER TABLE posts DROP seen',
    `${blog}; ALTER TABLE posts DROP body; ALTER TABLE plans ADD price text`,
    ['SELECT "P".price FROM plans "P"', 'SELECT "P".seen FROM posts "P"'],
  ),
  hidden('a write', 'posts.body', 'ALTER TABLE posts RENAME body TO content', blog, [
    "UPDATE plans p SET title = 'a'",
    "UPDATE posts p SET body = 'a'",
  ]),
  hidden('a subquery', 'posts.body', 'ALTER TABLE posts DROP body', blog, [
    'SELECT id FROM users WHERE mail IN (SELECT U0.title FROM plans U0)',
    'SELECT id FROM users WHERE mail IN (SELECT U0.body FROM posts U0)',
  ]),
  hidden('one name in two schemas', 'b.notes.body', 'ALTER TABLE b.notes DROP body', tenants, [
    'SELECT body FROM a.notes',
    'SELECT body FROM b.notes',
  ]),
  hidden('an INSERT in two schemas', 'b.notes.body', 'ALTER TABLE b.notes ALTER body SET NOT NULL', tenants, [
    'INSERT INTO a.notes (id) VALUES (1)',
    'INSERT INTO b.notes (id) VALUES (1)',
  ]),
];

const dropUnderStar = 'dropping or renaming a column that a recorded `*` covers';
const dropInCode = 'dropping a column or table that a branch of a function or trigger names';
const newType = "changing a column's type, length or collation";
const longerText = 'allowing a longer text in a column that a query returns';
const notNull = 'adding `NOT NULL` to a column that a query or a trigger sets';
const newConstraint = 'adding a check, unique, exclusion or foreign key constraint';
const lostConstraint = 'dropping a unique constraint or a cascade';
const redefinition = 'redefining a view, function, domain or composite type';
const lostValue = 'renaming or removing a value of an enum';
const newValue = 'writing a new value of an enum into rows, or making it a default';
const triggers = 'adding, changing or disabling a trigger or rule';
const sequences = 'restarting, renaming or dropping a sequence';
const addSent = "ALTER TYPE status ADD VALUE 'sent'";
const paid = "SELECT id FROM orders WHERE status = 'paid'";

/** The evidence is the same as for a query that breaks. */
const survives = (kind: MigrationKind): MigrationKind => ({ ...kind, breaks: false });

const warnings: MigrationKind[] = [
  warned(
    dropUnderStar,
    'users.phone',
    'ALTER TABLE users DROP phone',
    'SELECT id, name, mail, phone, plan FROM users',
    {
      when: 'the release lists the columns',
      earlier: { queries: ['SELECT * FROM users'] },
    },
  ),
  warned(dropUnderStar, 'users.phone', 'ALTER TABLE users RENAME phone TO mobile', 'SELECT u.* FROM users u', {
    when: 'the release has prepared the query',
  }),
  warned(dropUnderStar, 'users.phone', 'ALTER TABLE users DROP phone', 'SELECT to_json(u.*) FROM users u', {
    when: 'in a whole row',
  }),
  warned(dropUnderStar, 'stock.count', 'ALTER TABLE stock DROP count', 'DELETE FROM stock RETURNING sku, count', {
    when: 'in RETURNING',
    earlier: { queries: ['DELETE FROM stock RETURNING *'] },
  }),
  warned(
    'dropping a renamed column whose former name is in use again',
    'users.old_mail',
    'ALTER TABLE users DROP old_mail',
    'SELECT old_mail FROM users',
    {
      earlier: {
        queries: ['SELECT mail FROM users'],
        migration: 'ALTER TABLE users RENAME mail TO old_mail; ALTER TABLE users ADD mail text',
      },
    },
  ),
  warned(dropInCode, 'users.phone', 'ALTER TABLE users DROP phone', addUser, {
    when: 'a trigger',
    setup: trigger("IF NEW.name = 'Ann' THEN NEW.phone := trim(NEW.phone); END IF"),
  }),
  survives(
    warned(dropInCode, 'stock', 'DROP TABLE stock', "SELECT in_stock('')", {
      when: 'a function returns early',
      setup: inStock(
        'plpgsql',
        "BEGIN IF wanted = '' THEN RETURN 0; END IF; RETURN (SELECT sum(count) FROM stock); END",
      ),
    }),
  ),
  survives(
    warned(dropInCode, 'stock', 'DROP TABLE stock', "SELECT in_stock('')", {
      when: 'a function catches the error',
      setup: inStock(
        'plpgsql',
        'BEGIN PERFORM FROM stock; RETURN 0; EXCEPTION WHEN undefined_table THEN RETURN 0; END',
      ),
    }),
  ),
  survives(
    warned(
      dropInCode,
      'users.phone',
      `DROP FUNCTION guard CASCADE; ALTER TABLE users DROP phone; ${trigger('NEW.name := trim(NEW.name)')}`,
      addUser,
      {
        when: 'the migration also corrects the trigger',
        setup: trigger('NEW.phone := trim(NEW.phone)'),
      },
    ),
  ),
  warned(newType, 'orders.ref', 'ALTER TABLE orders ALTER ref TYPE text', 'SELECT id FROM orders WHERE ref = 42', {
    when: 'integer to text',
  }),
  warned(newType, 'users.name', 'ALTER TABLE users ALTER name TYPE varchar(3)', "UPDATE users SET name = 'Annabel'", {
    when: 'a shorter text',
  }),
  warned(newType, 'users.id', 'ALTER TABLE users ALTER id TYPE bigint', readUser, {
    when: 'a prepared query gets a bigint',
  }),
  warned(
    newType,
    'users.mail',
    'ALTER TABLE users ALTER mail TYPE varchar(15)',
    "UPDATE users SET mail = mail || '.org'",
    {
      when: 'a text gets a limit',
    },
  ),
  {
    ...warned(newType, 'orders.ref', 'ALTER TABLE orders ALTER ref TYPE bigint', addOrder, {
      when: 'it is only written',
    }),
    breaks: false,
  },
  warned(longerText, 'users.name', 'ALTER TABLE users ALTER name TYPE varchar(40)', readUser, {
    when: 'a prepared SELECT',
  }),
  warned(longerText, 'users.name', 'ALTER TABLE users ALTER name TYPE text', `${addUser} RETURNING name`, {
    when: 'a prepared INSERT',
  }),
  warned(longerText, 'users.name', 'ALTER TABLE users ALTER name TYPE text', addUser, {
    when: 'a trigger has cached its type',
    setup: trigger('NEW.phone := lower(NEW.name)'),
  }),
  warned('changing the order of columns', 'stock', 'ALTER TABLE stock DROP sku, ADD sku text', 'SELECT * FROM stock'),
  warned(lostValue, "'paid' of status", "ALTER TYPE status RENAME VALUE 'paid' TO 'settled'", paid, {
    when: 'renamed',
  }),
  warned(
    lostValue,
    "'open' of status",
    `ALTER TYPE status RENAME TO old; CREATE TYPE status AS ENUM ('paid');
      ALTER TABLE orders ALTER status TYPE status USING status::text::status; DROP TYPE old`,
    addOrder,
    { when: 'the type is replaced' },
  ),
  warned(newValue, 'orders.status', `${addSent}; UPDATE orders SET status = 'sent'`, 'SELECT status FROM orders', {
    when: 'in a row',
  }),
  warned(
    newValue,
    'crm.Leads.past',
    `ALTER TYPE status ADD VALUE 'won''t'; INSERT INTO crm."Leads" VALUES ('{open,won''t}')`,
    'SELECT past FROM crm."Leads"',
    { when: 'in an array', setup: 'CREATE SCHEMA crm; CREATE TABLE crm."Leads" (past status[])' },
  ),
  warned(
    newValue,
    'orders.status',
    `${addSent}; ALTER TABLE orders ALTER status SET DEFAULT 'sent'`,
    'INSERT INTO orders (total) VALUES (1) RETURNING status',
    { when: 'as a default' },
  ),
  warned(notNull, 'users.phone', requirePhone, 'INSERT INTO users (phone) VALUES (NULL)', {
    when: 'an INSERT gives NULL',
  }),
  survives(
    warned(notNull, 'users.phone', requirePhone, "INSERT INTO users (phone) VALUES ('3')", {
      when: 'an INSERT gives a value',
    }),
  ),
  survives(
    warned(notNull, 'users.phone', requirePhone, "INSERT INTO users (phone) VALUES (DATE '2020-01-01')", {
      when: 'its text needs NULLs to plan',
    }),
  ),
  survives(
    warned(
      notNull,
      'users.phone',
      requirePhone,
      'MERGE INTO users USING stock ON sku = name WHEN NOT MATCHED THEN INSERT (phone) VALUES (sku)',
      { when: 'a MERGE gives a value' },
    ),
  ),
  survives(
    warned(notNull, 'users.age', `${requireAge}; ${trigger('NEW.age := 0')}`, addUser, { when: 'a trigger fills it' }),
  ),
  warned(
    notNull,
    'users.phone',
    "ALTER TABLE users ALTER phone SET NOT NULL, ALTER phone SET DEFAULT ''",
    'UPDATE users SET phone = NULL',
    {
      when: 'an UPDATE clears it',
    },
  ),
  warned(notNull, 'orders.user_id', 'ALTER TABLE orders ALTER user_id SET NOT NULL', removeUser, {
    when: 'a foreign key clears it',
    setup: `${toUsers} ON DELETE SET NULL`,
  }),
  warned(
    "dropping a nullable column's default",
    'users.plan',
    'ALTER TABLE users ALTER plan DROP NOT NULL, ALTER plan DROP DEFAULT',
    `${addUser} RETURNING plan`,
  ),
  warned(
    'adding a generated column',
    'orders.unit',
    'ALTER TABLE orders ADD unit int GENERATED ALWAYS AS (ref / total) STORED',
    addOrder,
  ),
  warned(
    newConstraint,
    'positive on orders',
    'ALTER TABLE orders ADD CONSTRAINT positive CHECK (total > 0)',
    addOrder,
    {
      when: 'a check',
    },
  ),
  warned(
    newConstraint,
    'large on orders',
    'ALTER TABLE orders ADD CONSTRAINT large CHECK (total > 99) NOT VALID',
    'UPDATE orders SET ref = 1',
    { when: 'a check that old rows fail' },
  ),
  survives(
    warned(
      newConstraint,
      'known on users',
      "ALTER TABLE users ADD CONSTRAINT known CHECK (plan IN ('free', 'pro'))",
      addUser,
      { when: 'a check that the default passes' },
    ),
  ),
  survives(
    warned(newConstraint, 'one_phone on users', 'CREATE UNIQUE INDEX one_phone ON users (phone)', addUser, {
      when: 'a unique column stays NULL',
    }),
  ),
  warned(
    newConstraint,
    'one_mail on users',
    'CREATE UNIQUE INDEX CONCURRENTLY one_mail ON users (lower(mail))',
    addUser,
    {
      when: 'a unique index',
    },
  ),
  warned(
    newConstraint,
    'one_ref on orders',
    'ALTER TABLE orders ADD CONSTRAINT one_ref EXCLUDE (ref WITH =)',
    addOrder,
    {
      when: 'an exclusion',
    },
  ),
  warned(newConstraint, 'buyer on orders', toUsers, addOrder, { when: 'a foreign key refuses an INSERT' }),
  warned(newConstraint, 'buyer on orders', toUsers, removeUser, { when: 'a foreign key refuses a DELETE' }),
  warned(newConstraint, 'buyer on orders', toUsers, 'UPDATE users SET id = 7 WHERE id = 1', {
    when: 'a foreign key refuses a new key',
  }),
  warned(
    newConstraint,
    'owner on profiles',
    'CREATE TABLE profiles (id int CONSTRAINT owner REFERENCES users); INSERT INTO profiles SELECT id FROM users',
    removeUser,
    { when: 'the migration fills a table that refers to old rows' },
  ),
  warned(
    lostConstraint,
    'stock_sku_key on stock',
    'ALTER TABLE stock DROP CONSTRAINT stock_sku_key',
    "INSERT INTO stock VALUES ('a', 2) ON CONFLICT DO NOTHING RETURNING sku",
    { when: 'duplicates get in' },
  ),
  warned(lostConstraint, 'buyer on orders', `ALTER TABLE orders DROP CONSTRAINT buyer; ${toUsers}`, removeUser, {
    when: 'a cascade',
    setup: `${toUsers} ON DELETE CASCADE`,
  }),
  warned(triggers, 'guard on users', trigger("IF NEW.name = 'Ann' THEN RAISE 'closed'; END IF"), addUser, {
    when: 'added',
  }),
  survives(
    warned(triggers, 'guard on users', trigger("RAISE 'closed'").replace('ROW', "ROW WHEN (NEW.name = '')"), addUser, {
      when: 'it raises under a condition',
    }),
  ),
  survives(
    warned(
      triggers,
      'guard on users',
      trigger('NEW.name := trim(NEW.name)'),
      'INSERT INTO users (name) SELECT CASE WHEN count < 0 THEN fail() END FROM stock',
      {
        when: 'the query has always named a function that raises',
        setup: "CREATE FUNCTION fail() RETURNS text LANGUAGE plpgsql AS $$ BEGIN RAISE 'negative'; END $$",
      },
    ),
  ),
  warned(triggers, 'guard on users', 'ALTER TABLE users DISABLE TRIGGER guard', `${addUser} RETURNING phone`, {
    when: 'disabled',
    setup: trigger("NEW.phone := 'none'"),
  }),
  warned(
    redefinition,
    'names',
    'CREATE OR REPLACE VIEW names AS SELECT name FROM users WHERE id > 1',
    'SELECT name FROM names',
    {
      when: 'a view',
      setup: 'CREATE VIEW names AS SELECT name FROM users',
    },
  ),
  warned(
    redefinition,
    'label()',
    'DROP FUNCTION label; CREATE FUNCTION label(text) RETURNS text RETURN $1',
    'SELECT label(1)',
    {
      when: "a function's parameter",
      setup: 'CREATE FUNCTION label(int) RETURNS text RETURN $1::text',
    },
  ),
  warned(redefinition, 'amount', 'ALTER DOMAIN amount ADD CHECK (VALUE > 0)', 'INSERT INTO fees VALUES (0)', {
    when: 'a domain',
    setup: 'CREATE DOMAIN amount AS int; CREATE TABLE fees (fee amount)',
  }),
  warned(redefinition, 'place', 'ALTER TYPE place ADD ATTRIBUTE zip text', "INSERT INTO depots VALUES ('(Oslo)')", {
    when: 'a composite type',
    setup: 'CREATE TYPE place AS (city text); CREATE TABLE depots (at place)',
  }),
  warned('changing row security', 'users', `${secure}; CREATE POLICY own ON users USING (name = 'Bob')`, addUser),
  warned(
    'detaching a partition',
    'events',
    'ALTER TABLE events DETACH PARTITION early',
    'INSERT INTO events VALUES (1)',
    {
      setup: `${events}; CREATE TABLE late PARTITION OF events FOR VALUES FROM (9) TO (19)`,
    },
  ),
  survives(
    warned(sequences, 'users_id_seq', 'ALTER SEQUENCE users_id_seq RESTART 3', addUser, {
      when: 'restarted above its rows',
      setup: "SELECT setval('users_id_seq', 100)",
    }),
  ),
  warned(sequences, 'invoices', 'ALTER SEQUENCE invoices RENAME TO bills', "SELECT nextval('invoices') > 0", {
    when: 'renamed',
    setup: 'CREATE SEQUENCE invoices',
  }),
  warned(
    'changing a setting of the role or the database',
    'TimeZone',
    "ALTER ROLE app SET timezone = 'Asia/Tokyo'",
    'SELECT to_timestamp(0)',
  ),
];

const ticks = [
  harmless(
    'adding a table',
    'CREATE TABLE notes (id serial PRIMARY KEY, user_id int NOT NULL REFERENCES users, text text UNIQUE)',
  ),
  harmless(
    'adding an index',
    'CREATE INDEX ON users (mail); CREATE INDEX CONCURRENTLY ON orders (user_id, ref, status, total)',
  ),
  harmless('adding a nullable column', 'ALTER TABLE users ADD age int'),
  harmless('adding a nullable column', 'ALTER TABLE users ADD age int CHECK (age >= 0), ADD handle text UNIQUE', {
    when: 'with constraints',
  }),
  harmless('adding a nullable column', 'ALTER TABLE orders ADD seller_id int REFERENCES users', {
    when: 'with a reference',
  }),
  harmless('dropping an unused column', 'ALTER TABLE users DROP phone'),
  harmless('dropping an unused column', 'ALTER TABLE orders DROP mail', {
    when: 'another table of the query has its name',
    setup: 'ALTER TABLE orders ADD mail text UNIQUE',
    queries: ['SELECT u.* FROM users u JOIN orders ON user_id = u.id', addOrder],
  }),
  harmless('dropping an unused column', 'ALTER TABLE users DROP phone', {
    when: 'after the rename of another',
    earlier: { queries: [readUser], migration: 'ALTER TABLE users RENAME mail TO email' },
    queries: [readUser.replace('mail', 'email')],
  }),
  harmless('dropping an unused column', 'ALTER TABLE orders DROP seller_id', {
    when: 'a foreign key clears it',
    setup: 'ALTER TABLE orders ADD seller_id int REFERENCES users ON DELETE SET NULL',
  }),
  harmless('dropping an unused table', 'DROP TABLE notes', {
    setup: 'CREATE TABLE notes (id serial, user_id int REFERENCES users ON DELETE CASCADE)',
  }),
  harmless('adding a column with a default', 'ALTER TABLE users ADD points int NOT NULL DEFAULT 0'),
  harmless(
    'adding a column with a volatile default',
    'ALTER TABLE users ADD token uuid UNIQUE DEFAULT gen_random_uuid()',
  ),
  harmless('adding a column that counts up', 'ALTER TABLE users ADD number bigserial UNIQUE'),
  harmless('changing a default', "ALTER TABLE users ALTER plan SET DEFAULT 'trial'"),
  harmless('changing the type of an unused column', 'ALTER TABLE users ALTER phone TYPE int USING phone::int'),
  harmless('dropping `NOT NULL`', 'ALTER TABLE users ALTER plan DROP NOT NULL'),
  harmless('dropping an index', 'DROP INDEX by_mail', { setup: 'CREATE INDEX by_mail ON users (mail)' }),
  harmless('adding a value to an enum', addSent),
  harmless('adding a value to an enum', addSent, {
    when: 'an array has only old values',
    setup: `CREATE SCHEMA crm; CREATE TABLE crm."Leads" (past status[]); INSERT INTO crm."Leads" VALUES ('{open}')`,
    queries: ['SELECT past FROM crm."Leads"'],
  }),
  harmless('adding a value to an enum', `${addSent}; ALTER TABLE orders ADD next status DEFAULT 'sent'`, {
    when: 'only a new column has it',
  }),
  harmless('allowing a longer text in a column that is only written', 'ALTER TABLE users ALTER name TYPE text', {
    queries: [`${addUser} RETURNING mail`, "UPDATE users SET name = 'Anna' WHERE name = 'Ann'"],
  }),
  harmless('validating a constraint', 'ALTER TABLE orders VALIDATE CONSTRAINT sane', {
    setup: 'ALTER TABLE orders ADD CONSTRAINT sane CHECK (total >= 0) NOT VALID',
  }),
  harmless('constraining a table that is only read', 'ALTER TABLE users ADD UNIQUE (mail), ALTER mail SET NOT NULL', {
    queries: [readUser, addOrder],
  }),
  harmless('requiring a column of a table that gets no rows', requireAge, {
    queries: [readUser, removeUser, addOrder],
  }),
  harmless('dropping an unused column', 'ALTER TABLE posts DROP seen', {
    when: 'no query with an alias has its position',
    setup: blog,
    queries: byAlias.slice(1),
  }),
  harmless('dropping an unused column', 'ALTER TABLE posts DROP body', {
    when: 'a table without an alias has its position',
    setup: blog,
    queries: ['SELECT plans.title FROM plans WHERE plans.id = 1'],
  }),
  harmless('adding a nullable column', 'ALTER TABLE posts ADD age int', {
    when: 'tables have aliases',
    setup: blog,
    queries: byAlias.slice(0, 1),
  }),
  harmless('filling a new column', 'ALTER TABLE users ADD login text; UPDATE users SET login = lower(name)'),
];

export const migrationKinds: MigrationKind[] = [...refusals, ...decided, ...merges, ...warnings, ...ticks];
