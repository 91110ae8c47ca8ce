/** For tests with a real PostgreSQL. */
import { execFileSync } from 'node:child_process';
import { clientVariables } from '../../src/services/postgres.ts';

export function psql(state: string, input: string, user?: string): string {
  const env = { ...process.env, ...clientVariables(state, user) };
  return execFileSync('psql', ['-XqAt', '-vON_ERROR_STOP=1'], { input, env, encoding: 'utf8', stdio: 'pipe' }).trim();
}

/**
 * A schema that works, and that pg_restore alone cannot load. Names with `a_` load before what they need.
 * @param holder gets the search path, such as "DATABASE app"
 */
export const unqualifiedNames = (holder: string): string => `
  CREATE SCHEMA "Ext s"; CREATE SCHEMA own; CREATE EXTENSION unaccent SCHEMA "Ext s";
  ALTER ${holder} SET search_path = own, public; SET search_path = own, public, "Ext s";
  CREATE FUNCTION public.tidy(text) RETURNS text IMMUTABLE LANGUAGE sql AS 'SELECT upper($1)';
  CREATE FUNCTION tidy(text) RETURNS text IMMUTABLE LANGUAGE plpgsql SET work_mem = '5MB' AS 'BEGIN RETURN lower(unaccent($1)); END';
  CREATE FUNCTION public.slug(text) RETURNS text IMMUTABLE LANGUAGE sql AS 'SELECT tidy($1)';
  CREATE FUNCTION inlined(text) RETURNS text LANGUAGE sql AS 'SELECT lower($1)';
  CREATE DOMAIN title AS text CHECK (slug(VALUE) <> '');
  CREATE TABLE products (id serial PRIMARY KEY, name title, slug text GENERATED ALWAYS AS (slug(name)) STORED);
  CREATE INDEX ON products (tidy(name)); CREATE INDEX ON products (inlined(name));
  CREATE FUNCTION counted() RETURNS bigint LANGUAGE plpgsql AS 'BEGIN RETURN 2; END';
  CREATE MATERIALIZED VIEW slugs AS SELECT tidy(name) FROM products; CREATE MATERIALIZED VIEW a_count AS SELECT counted();
  CREATE OR REPLACE FUNCTION counted() RETURNS bigint LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT count(*) FROM slugs); END';
  INSERT INTO products (name) VALUES ('Café'), ($$SELECT pg_catalog.set_config('search_path', '', false);$$), ('gone');
  CREATE FUNCTION is_sold(int) RETURNS bool LANGUAGE sql AS 'SELECT $1 IN (SELECT id FROM products)';
  CREATE DOMAIN sold AS int CHECK (is_sold(VALUE));
  CREATE TABLE a_orders (product sold CHECK (is_sold(product))); INSERT INTO a_orders VALUES (1), (3);
  DELETE FROM products WHERE id = 3;
  ALTER TABLE products ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY;
  CREATE POLICY mine ON products TO current_user USING (true);`;
