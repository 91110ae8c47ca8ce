/** A Go program FROM scratch: its image has no shell, no C library and no user. */
import { expect, it, onTestFinished } from 'vitest';
import { patience } from '../support/patience.ts';
import { goProject } from './support/image-projects.ts';
import { startImageSite } from './support/image-site.ts';

const dockerfile = `FROM golang:1 AS build
ENV CGO_ENABLED=0
RUN go build net/http os/user
COPY main.go .
RUN go build -o /visits main.go

FROM scratch
COPY --from=build /visits /visits
VOLUME /data
ENTRYPOINT ["/visits"]
CMD ["serve"]
`;

const program = `package main

import ("fmt"; "log"; "net/http"; "os"; "os/user")

func must[T any](value T, err error) T {
  if err != nil { log.Fatal(err) }
  return value
}

func main() {
  if os.Args[1] == "report" {
    me := must(user.Current())
    must(os.CreateTemp(must(os.UserHomeDir()), ""))
    fmt.Println("user", me.Username, me.Uid, "visits", len(must(os.ReadDir("/data"))))
    return
  }
  http.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
    if r.Method == "POST" { must(os.CreateTemp("/data", "")).Close() }
    fmt.Fprintln(w, "first")
  })
  log.Fatal(http.ListenAndServe("127.0.0.1:" + os.Getenv("PORT"), nil))
}
`;

const manifest = `name: visits
image: {dockerfile: Dockerfile}
domain: visits.test
health: /
data: [/data]
soak: 2s
`;

it('a Go program FROM scratch keeps its data through a change, a rollback and a power cut', {
  timeout: 900_000 * patience,
}, async () => {
  const project = await goProject();
  project.write('Dockerfile', dockerfile);
  project.write('main.go', program);
  project.write('claudecluster.yaml', manifest);
  const { fleet, type, deploy, curl, whileVisited } = await startImageSite([process.env.HOSTS_DEBIAN ?? '13']);
  onTestFinished(fleet.stop);
  const visit = (): Promise<string> => type(`${curl()} -d '' https://visits.test/`);

  await type('claudecluster setup root@host1 --yes');
  expect(await deploy(project, '1.0.0')).not.toMatch(/^warning:/im);
  await type('claudecluster domains export-ca > ca.pem');
  expect(await visit()).toBe('first\n');

  project.replace('main.go', 'first', 'second');
  await whileVisited('https://visits.test/', async () => {
    await deploy(project, '2.0.0');
    expect(await visit()).toBe('second\n');
    await type('claudecluster rollback visits --yes');
    expect(await visit()).toBe('first\n');
  });

  for (const host of fleet.hosts) {
    await host.cutPower();
    await host.boot();
  }
  const patiently = { timeout: 60_000 * patience, interval: 1_000 };
  await expect.poll(() => type(`${curl()} https://visits.test/`), patiently).toBe('first\n');
  await expect.poll(() => type('claudecluster run visits -- report'), patiently).toMatch(/user root 0 visits 3/);
});
