/** The steps that every application goes through, with the commands that docs/guides/frameworks.md prints. */
import { existsSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { useHosts } from '../../hosts/support/cluster.ts';
import type { Host } from '../../hosts/support/host.ts';
import { type Mirror, type MirrorOptions, startMirror } from '../../hosts/support/mirror.ts';
import { waitForState } from '../../hosts/support/services.ts';
import { waitFor } from '../../support/wait.ts';
import { type Client, clientOf } from './client.ts';
import { type Project, typeIn } from './project.ts';
import { readRecipe, writeFiles } from './recipe.ts';

export type Version = '1.0.0' | '2.0.0' | '3.0.0';

export interface Application {
  /** The heading of its section in docs/guides/frameworks.md. */
  section: string;
  /** Default 1. */
  hostCount?: number;
  /** What the hosts need besides the manifest's `packages`. */
  debianPackages?: string[];
  /** For a recipe with `build`: what the mirror has besides the project's npm packages. */
  mirror?: Pick<MirrorOptions, 'node' | 'wheels'>;
  /** The archives that the build of 2.0.0 downloads. Default: none, because the host has cached them. */
  laterDownloads?: string[];
  /** Generates the project, and prepares what else the hosts need. The first host deploys. */
  create(first: Host, all: Host[]): Promise<Project>;
  /** Turns the project into each version. Version 3.0.0 builds, but does not work. */
  versions: Record<Version, (project: Project) => unknown>;
  /** The report of the failed deployment must name this cause. */
  cause: RegExp;
  /** A line that the application logs. */
  logLine: RegExp;
  /** Checks one host with real requests, after each step. */
  expectServing(request: Client, version: Version, step: Step): Promise<void>;
  /** Defines tests that follow the steps. */
  moreCases?(): void;
}

export type Step = 'first' | 'change' | 'broken' | 'rollback' | 'reboot';

export function describeLifecycle(application: Application): void {
  const { section, hostCount = 1, debianPackages = [], laterDownloads = [] } = application;
  const recipe = readRecipe(section);

  describe(section, () => {
    const { hosts, at, logs, fleet } = useHosts(hostCount, { also: [...debianPackages, ...recipe.packages] });
    let mirror: Mirror | undefined;
    let project: Project;
    let failedStep: Step | undefined;

    beforeAll(async () => {
      mirror = application.mirror && (await startMirror({ fleet: fleet(), ...application.mirror }));
      for (const host of hosts) await mirror?.configure(host);
      project = await application.create(at(0), hosts);
      writeFiles(project, recipe);
      if (existsSync(join(project.dir, 'package-lock.json'))) await mirror?.addProject(project.dir);
      mirror?.takeRequests();
      // This takes seconds, which would count against vitest's limit for the global teardown.
      return () => rm(project.dir, { recursive: true, force: true });
    });

    afterAll(() => mirror?.stop());

    const type = (argv: string[], exitCode?: number): Promise<string> => typeIn(at(0), project, argv, exitCode);

    async function deploy(version: Version, exitCode?: number): Promise<string> {
      await application.versions[version](project);
      await project.sh(recipe.build);
      return type([...recipe.deploy, '--version', version, '--yes'], exitCode);
    }

    const readLog = (): Promise<string> => at(0).ok(['claudecluster', 'logs', recipe.name, '--lines', '10000']);

    /** Defines a test that acts, and then expects `version` on every host. Each step builds on the one before. */
    function step(name: Step, title: string, version: Version, act: () => Promise<unknown>): void {
      it(title, async ({ onTestFailed }) => {
        if (failedStep !== undefined) throw new Error(`the step "${failedStep}" failed before`);
        onTestFailed(async () => {
          failedStep = name;
          const log = await readLog().catch(String);
          process.stderr.write(`${await logs()}\n${log.slice(-8_000)}\n`);
        });
        await act();
        for (const host of hosts) await application.expectServing(clientOf(host, recipe.port), version, name);
        const log = await readLog();
        expect(log).toMatch(application.logLine);
        // Frameworks often log a refused write and go on.
        expect(log).not.toMatch(/EROFS|EACCES|EPERM|read-only file system|permission denied|not permitted/i);
      });
    }

    step('first', 'serves after its first deployment', '1.0.0', async () => {
      for (const command of recipe.setUp) await type(command);
      await deploy('1.0.0');
      if (mirror !== undefined) expect(mirror.takeDownloads()).not.toEqual([]);
    });

    step('change', 'serves a change', '2.0.0', async () => {
      await deploy('2.0.0');
      expect(mirror?.takeDownloads() ?? []).toEqual(laterDownloads);
    });

    step('broken', 'rolls back a broken version automatically, and the report names the cause', '2.0.0', async () => {
      const report = await deploy('3.0.0', 4);
      expect(report).toContain('rolled back to 2.0.0');
      expect(report).toMatch(application.cause);
      const row = new RegExp(`^${recipe.name} +2\\.0\\.0 .*healthy, deployment of 3\\.0\\.0 failed`, 'm');
      expect(await type(['claudecluster', 'status'])).toMatch(row);
    });

    step('rollback', 'serves the first version after `rollback`', '1.0.0', async () => {
      mirror?.takeRequests();
      await type(['claudecluster', 'rollback', recipe.name, '--yes']);
      expect(mirror?.takeRequests() ?? []).toEqual([]);
    });

    step('reboot', 'serves again after a reboot of all hosts', '1.0.0', async () => {
      await Promise.all(hosts.map((host) => host.reboot()));
      // The cluster may still show the state from before the reboot, so ask the hosts first.
      for (const host of hosts) {
        const answers = () => clientOf(host, recipe.port)('/');
        await waitFor(`${recipe.name} to answer on ${host.name}`, answers, { timeoutMs: 90_000, everyMs: 500 });
      }
      await waitForState(at(0), recipe.name, 'healthy');
    });

    application.moreCases?.();
  });
}
