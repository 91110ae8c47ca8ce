/** Reads a project's TOML files. */
import { parse } from 'smol-toml';
import { orElse } from '../../base/files.ts';
import { isRecord } from '../../base/strict-fields.ts';
import { readProjectFile } from './project.ts';

export type Table = Record<string, unknown>;

/** Returns null for a malformed text. The library's error quotes the text, which may have a password. */
export const parseToml = (text: string): Table | null =>
  orElse(() => parse(text, { integersAsBigInt: 'asNeeded' }), null);

/** A missing or malformed file is empty. */
export const readToml = (dir: string, name: string): Table => parseToml(readProjectFile(dir, name)) ?? {};

/** @param path keys with dots between them */
export const valueAt = (table: unknown, path: string): unknown =>
  path.split('.').reduce((value, key) => (isRecord(value) ? value[key] : undefined), table);

export function textAt(table: unknown, path: string): string | undefined {
  const value = valueAt(table, path);
  return typeof value === 'string' ? value : undefined;
}

export function keysAt(table: unknown, path: string): string[] {
  const value = valueAt(table, path);
  return isRecord(value) ? Object.keys(value) : [];
}

/** Returns the keys with their values, at any depth. */
export function allEntries(value: unknown): [key: string, value: unknown][] {
  if (typeof value !== 'object' || value === null) return [];
  return Object.entries(value).flatMap((entry) => [entry, ...allEntries(entry[1])]);
}
