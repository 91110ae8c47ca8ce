/** Puts a fixture on a machine, and gives its nodes this build. */
import { fail } from 'node:assert';
import { cpSync, existsSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { parseDocument } from 'yaml';
import { switchLink } from '../../../src/base/files.ts';
import { completeCertificates, readDevCluster } from '../../../src/cli/dev/create.ts';
import { prepareRecovery, switchOver } from '../../../src/cli/host/recover.ts';
import { loadNodeConfig } from '../../../src/config/node.ts';
import { requireSnapshotTool } from '../../../src/operator/recover/restore.ts';
import { hasDatabase, postgresRoot } from '../../../src/services/postgres.ts';
import { hostPaths } from '../../../src/systemd/host-paths.ts';
import { readVersion } from '../../support/builds.ts';
import { dist } from '../../support/cli.ts';
import { condaProgram } from '../../support/conda.ts';
import type { Release } from '../support/build.ts';
import { extractArchive, fixtureFile, readMember } from './archive.ts';
import { backupFile, type Content, contentFile } from './content.ts';
import { inside, type Machine } from './machine.ts';

export const readContent = (release: Release): Content =>
  JSON.parse(readMember(fixtureFile(release), basename(contentFile)));

/** Starts nothing. */
export function thaw(machine: Machine, release: Release): void {
  extractArchive(fixtureFile(release), machine.outside(inside.top));
  cpSync(dist, machine.outside(inside.build), { recursive: true });
  const installed = join('releases', readVersion(dist).buildHash);
  for (const nodeId of ['n1', 'w1']) {
    const base = machine.outside(`${inside.cluster}/${nodeId}`);
    cpSync(dist, join(base, installed), { recursive: true });
    switchLink(join(base, 'dist'), installed);
  }
  nameVoter(machine);
  providePostgres(machine);
}

/** A worker of 0.1.0 knows only etcd. It learns the voters in the upgrade through 0.9.0, which a fixture skips. */
function nameVoter(machine: Machine): void {
  const file = machine.outside(`${inside.cluster}/w1/data/voters.json`);
  if (existsSync(file)) return;
  const { listen } = loadNodeConfig(machine.outside(`${inside.cluster}/n1/config.yaml`));
  writeFileSync(file, JSON.stringify({ v: 1, voters: [listen], voterIds: ['n1'] }));
}

/** Each major version of PostgreSQL reads only its own files. */
function providePostgres(machine: Machine): void {
  const state = machine.outside(`${inside.cluster}/n1/service-state/shop`);
  if (!hasDatabase(state)) return;
  const major = readFileSync(join(postgresRoot(state), 'PG_VERSION'), 'utf8').trim();
  if (existsSync(`/usr/lib/postgresql/${major}/bin/postgres`)) return;
  symlinkSync(condaProgram('postgres', major, 'postgresql'), machine.outside(`${inside.top}/bin/postgres`));
}

/**
 * Replaces the store of the stopped voter with the backup. `recover` needs systemd, so this takes the two steps that it
 * runs between the stop and the start of the daemon.
 */
export async function recoverFromBackup(machine: Machine): Promise<void> {
  // Every installed voter has the issuing keys. A local cluster of 0.1.0 gets them from `dev up`.
  const dir = machine.outside(inside.cluster);
  await completeCertificates(readDevCluster(dir) ?? fail('no local cluster'), dir);
  const nodeConfig = machine.outside(`${inside.cluster}/n1/config.yaml`);
  const config = loadNodeConfig(nodeConfig);
  if (config.etcd === undefined || 'endpoints' in config.etcd) throw new Error('n1 has no etcd member');
  const paths = { ...hostPaths(), nodeConfig, operatorConfig: machine.outside(`${inside.cluster}/config.yaml`) };
  const tool = () => requireSnapshotTool({ path: 'etcd', version: null });
  const owner = { uid: 0, gid: 0 };
  const report = async (): Promise<void> => {};
  const deps = { config, etcd: config.etcd, paths, owner, id: 'test', generationId: 'aaaaaaaa', tool, report };
  await prepareRecovery(deps, { kind: 'snapshot', file: machine.outside(backupFile) });
  await switchOver(deps);

  // An installed host has other names for the new certificates.
  const tls = (dir: string) => ({
    ca: `${dir}/ca.pem`,
    cert: `${dir}/${basename(dir)}.pem`,
    key: `${dir}/${basename(dir)}.key`,
  });
  const document = parseDocument(readFileSync(nodeConfig, 'utf8'));
  document.setIn(['etcd', 'tls'], tls('data/tls/etcd'));
  document.setIn(['etcd', 'peerTls'], tls('data/tls/peer'));
  writeFileSync(nodeConfig, String(document));
}
