// The project's buckets, and the images of disks that are made from their objects.
import { execFileSync } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Machine } from '../machine.ts';
import { notFound, Resources } from './resources.ts';

export interface Bucket {
  readonly name: string;
  readonly location: string;
  readonly objects: Map<string, Buffer>;
}

export interface DiskImage {
  readonly name: string;
  readonly createdAt: Date;
  /** Its guest OS features. */
  readonly features: readonly string[];
  readonly disk: Buffer;
}

const MAX_DISK_BYTES = 64 * 2 ** 20;

export function parseUrl(url: string): { readonly bucket: string; readonly object: string } {
  const [, bucket, object = ''] = /^gs:\/\/([^/]+)(?:\/(.*))?$/.exec(url) ?? [];
  if (bucket === undefined) throw new Error(`${url} is no URL of Cloud Storage`);
  return { bucket, object };
}

export class Storage {
  readonly buckets = new Resources<Bucket>('bucket');
  readonly images = new Resources<DiskImage>('image');

  createBucket(name: string, location: string): void {
    this.buckets.add(name, { name, location, objects: new Map() });
  }

  upload(url: string, content: Buffer): void {
    const { bucket, object } = parseUrl(url);
    if (object === '') throw new Error(`${url} names no object`);
    this.buckets.get(bucket).objects.set(object, content);
  }

  read(url: string): Buffer {
    const { bucket, object } = parseUrl(url);
    const content = this.buckets.get(bucket).objects.get(object);
    if (content === undefined) throw notFound('object', url);
    return content;
  }

  remove(url: string): void {
    const { bucket, object } = parseUrl(url);
    if (!this.buckets.get(bucket).objects.delete(object)) throw notFound('object', url);
  }

  /** @param url of a compressed archive with the file disk.raw */
  createImage(name: string, url: string, features: readonly string[]): DiskImage {
    this.images.checkNew(name);
    const options = { input: this.read(url), maxBuffer: MAX_DISK_BYTES, stdio: 'pipe' } as const;
    const disk = execFileSync('tar', ['-xzOf', '-', 'disk.raw'], options);
    return this.images.add(name, { name, createdAt: new Date(), features, disk });
  }
}

/**
 * The real tool writes FAT, and only the laptop has a program that reads that. The stand-in writes JSON.
 * @returns base64 by name
 */
export async function filesOnDisk(disk: Buffer, laptop: Machine): Promise<Readonly<Record<string, string>>> {
  if (disk.toString('latin1', 0, 1) === '{') return JSON.parse(String(disk)) as Record<string, string>;
  const name = `/tmp/disk-${randomUUID()}`;
  const folder = laptop.path(name);
  mkdirSync(join(folder, 'files'), { recursive: true });
  try {
    writeFileSync(join(folder, 'disk.raw'), disk);
    await laptop.run(`cd ${name} && mcopy -s -i disk.raw '::*' files`, 'root');
    const read = (file: string): [string, string] => [file, readFileSync(join(folder, 'files', file), 'base64')];
    return Object.fromEntries(readdirSync(join(folder, 'files')).map(read));
  } finally {
    rmSync(folder, { recursive: true });
  }
}
