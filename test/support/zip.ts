import { crc32 } from 'node:zlib';

interface ZipEntry {
  name: string | Buffer;
  text?: string;
  mode?: number;
}

/** Stores the entries uncompressed, and without the flag for UTF-8. */
export function zipOf(...entries: ZipEntry[]): Buffer {
  const words = (...values: number[]): Buffer => Buffer.from(Uint32Array.from(values).buffer);
  let [files, directory] = [Buffer.alloc(0), Buffer.alloc(0)];
  for (const { text = '', mode = 0, ...entry } of entries) {
    const name = Buffer.from(entry.name);
    const size = Buffer.byteLength(text);
    const common = Buffer.concat([Buffer.alloc(10), words(crc32(text), size, size, name.length)]);
    const place = Buffer.concat([Buffer.alloc(6), words(mode << 16, files.length)]);
    directory = Buffer.concat([directory, Buffer.from('PK\x01\x02\0\0'), common, place, name]);
    files = Buffer.concat([files, Buffer.from('PK\x03\x04'), common, name, Buffer.from(text)]);
  }
  const end = words(0x06054b50, 0, entries.length * 0x10001, directory.length, files.length);
  return Buffer.concat([files, directory, end, Buffer.alloc(2)]);
}
