/** Finds a project's executable jars, and the Java that they need. */
import { readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { inflateRawSync } from 'node:zlib';
import { namesIn, orElse } from '../../base/files.ts';

export interface Jar {
  /** Relative to the project. */
  path: string;
  mainClass: string;
  /** The oldest major version of Java that loads the application's first class, or 0 if that is unknown. */
  java: number;
}

const directories = ['', 'target/', 'build/libs/', 'target/quarkus-app/', 'build/quarkus-app/'];
/** Maven and Gradle leave these beside the jar that has the dependencies. */
const byProduct = /^(\.|original-)|-(plain|sources|javadoc|tests)\.jar$/;
const withDependencies = /-(all|jar-with-dependencies|shaded|standalone)\.jar$/;

/** Returns the jars that name a main class. Never throws. */
export function findJars(dir: string): Jar[] {
  const jars = directories.flatMap((prefix) =>
    namesIn(join(dir, prefix))
      .filter((name) => name.endsWith('.jar') && !byProduct.test(name))
      .flatMap((name) => orElse(() => readJar(dir, prefix + name), null) ?? []),
  );
  const thin = jars.flatMap(({ path }) => (withDependencies.test(path) ? path.replace(withDependencies, '.jar') : []));
  return jars.filter(({ path }) => !thin.includes(path));
}

/** Throws if the file is unreadable or damaged. */
function readJar(dir: string, path: string): Jar | null {
  if (!statSync(join(dir, path)).isFile()) return null;
  const zip = readFileSync(join(dir, path));
  // A line of the manifest continues after 72 bytes, with a space.
  const manifest = String(readEntry(zip, 'META-INF/MANIFEST.MF') ?? '').replace(/\r?\n /g, '');
  const [mainClass, startClass] = [/^Main-Class: *(\S+)/im, /^Start-Class: *(\S+)/im].map(
    (one) => one.exec(manifest)?.[1],
  );
  if (mainClass === undefined) return null;
  // Spring Boot's main class is its launcher, which may be older than the application.
  const first = startClass === undefined ? mainClass : `BOOT-INF/classes/${startClass}`;
  const code = readEntry(zip, `${first.replaceAll('.', '/')}.class`);
  // Java 17 writes class files of version 61.
  return { path, mainClass, java: code !== null && code.length >= 8 ? code.readUInt16BE(6) - 44 : 0 };
}

/**
 * Looks the name up in the central directory at the end, where it follows a header of 46 bytes. The reader of archives
 * is asynchronous, and does not accept the launch script that a jar may begin with.
 */
function readEntry(zip: Buffer, name: string): Buffer | null {
  const [local, central] = ['PK\x03\x04', 'PK\x01\x02'];
  const isAt = (at: number, signature: string): boolean => zip.toString('latin1', at, at + 4) === signature;
  for (let at = zip.lastIndexOf(name) - 46; at > 0; at = zip.lastIndexOf(name, at + 45) - 46) {
    if (!isAt(at, central) || zip.readUInt16LE(at + 28) !== Buffer.byteLength(name)) continue;
    const [method, bytes, offset] = [zip.readUInt16LE(at + 10), zip.readUInt32LE(at + 20), zip.readUInt32LE(at + 42)];
    const header = isAt(offset, local) ? offset : offset + zip.indexOf(local);
    const start = header + 30 + zip.readUInt16LE(header + 26) + zip.readUInt16LE(header + 28);
    const data = zip.subarray(start, start + bytes);
    return method === 0 ? data : inflateRawSync(data, { maxOutputLength: 1 << 24 });
  }
  return null;
}

/** Debian 12 has Java 17. Debian 13 has 21 as its default, and 25. */
export function proposeJava(dir: string): { packages: string[]; notes: string[] } {
  const needed = Math.max(0, ...findJars(dir).map(({ java }) => java));
  if (needed <= 17) return { packages: ['default-jre-headless'], notes: [] };
  const packaged = [21, 25].find((version) => version >= needed);
  const [debian, newest] = packaged ? [12, 17] : [13, 25];
  return {
    packages: packaged ? [`openjdk-${packaged}-jre-headless`] : [],
    notes: [`The jar needs Java ${needed}. For hosts with Debian ${debian}, compile it for Java ${newest}.`],
  };
}
