/** A Go module with PostgreSQL. A module proxy in a directory serves the driver from Debian's package. */
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, expect, it } from 'vitest';
import { useHosts } from '../hosts/support/cluster.ts';
import { zipOf } from '../support/zip.ts';
import { type ProposedProject, proposedProject } from './support/proposed-project.ts';

const { at } = useHosts(1, {
  privateNetworks: true,
  also: ['haproxy', 'golang-go', 'postgresql', 'golang-github-lib-pq-dev'],
});
const [driver, version, proxy] = ['github.com/lib/pq', 'v1.10.0', '/usr/local/share/modules'];
let project: ProposedProject;

const program = (imports: string, body: string): string => `package main
import ("database/sql"; "log"; "os"; _ "${driver}"; ${imports})
func main() {
  db, _ := sql.Open("postgres", os.Getenv("DATABASE_URL"))
  ${body}
}`;
const migration =
  'if _, err := db.Exec("CREATE TABLE IF NOT EXISTS visits (id serial)"); err != nil { log.Fatal(err) }';
const server = `http.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
    if r.Method == "POST" { db.Exec("INSERT INTO visits DEFAULT VALUES") }
    var count string
    if err := db.QueryRow("SELECT count(*) FROM visits").Scan(&count); err != nil { panic(err) }
    w.Write([]byte("first " + count))
  })
  log.Fatal(http.ListenAndServe("127.0.0.1:" + os.Getenv("PORT"), nil))`;

beforeAll(async () => {
  const [from, to] = [join(at(0).root, 'usr/share/gocode/src', driver), join(at(0).root, proxy, driver, '@v')];
  const files = readdirSync(from, { recursive: true, encoding: 'utf8' })
    .filter((path) => /^(?!auth\/).*(?<!_test)\.go$/.test(path))
    .map((path) => ({ name: `${driver}@${version}/${path}`, text: readFileSync(join(from, path), 'utf8') }));
  mkdirSync(to, { recursive: true });
  writeFileSync(join(to, `${version}.zip`), zipOf(...files));
  writeFileSync(join(to, `${version}.mod`), `module ${driver}\n`);
  writeFileSync(join(to, `${version}.info`), JSON.stringify({ Version: version }));
  writeFileSync(join(to, 'list'), version);

  project = await proposedProject(at(0), 'visits');
  project.write('cmd/server/main.go', program('"net/http"', server));
  project.write('cmd/migrate/main.go', program('', migration));
  await project.sh(`export HOME=/root GOPROXY=file://${proxy} GOSUMDB=off
    env | grep ^GO > /etc/claudecluster/build.env
    go mod init example.com/visits
    go mod tidy`);
});

it('a Go module with PostgreSQL goes from the proposal through a change to a rollback', async () => {
  await project.acceptProposal();
  expect(await project.cli('deploy --yes')).toContain(`downloading ${driver}`);
  expect(await project.visit('/', '-d', '')).toBe('first 1');

  project.replace('cmd/server/main.go', 'first', 'second');
  expect(await project.cli('deploy --yes')).not.toContain('downloading');
  expect(await project.visit('/', '-d', '')).toBe('second 2');

  await project.cli('rollback visits --yes');
  expect(await project.visit('/', '-d', '')).toBe('first 3');
});

it('a module that needs a newer Go is told so before its build', async () => {
  project.replace('go.mod', /^go .*/m, 'go 1.99.0');
  const [beforeBuild] = (await project.cli('deploy --yes', 3)).split(/building|uploading/i);
  expect(beforeBuild).toContain('Go 1.99.0 (go.mod)');
});
