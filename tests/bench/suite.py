#!/usr/bin/env python3
"""Measures Flotilla beside its references on fresh clusters, and prints a table of medians."""

import argparse
import pathlib

from servers import WORK
from suite_parts import PARTS
from suite_run import Run


def positive(kind):
    def parse(text):
        if not kind(text) > 0:
            raise argparse.ArgumentTypeError("must be greater than 0")
        return kind(text)

    parse.__name__ = kind.__name__
    return parse


def main():
    parser = argparse.ArgumentParser(
        prog="./dev bench suite", description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
        epilog="parts:" + "".join(f"\n  {name:10} {part.__doc__}" for name, part in PARTS.items()))
    parser.add_argument("parts", nargs="*", metavar="PART", help="default: all")
    parser.add_argument("--rounds", type=positive(int), default=3, help="default: 3")
    parser.add_argument("--seconds", type=positive(float), default=3,
                        help="of one measurement; default: 3")
    parser.add_argument("--scale", type=positive(float), default=1,
                        help="a factor for the data sets, which keep at least 1,000 keys, and for "
                             "the length of `sustained`; default: 1")
    parser.add_argument("--kvd", action="append", default=[], metavar="FLAG",
                        help="a further flag of kvd, as in --kvd=--threads=4")
    parser.add_argument("--pictures", type=pathlib.Path, default=WORK, metavar="DIR",
                        help="where the plots go; default: build/bench, with the data and logs")
    args = parser.parse_args()
    if unknown := set(args.parts) - set(PARTS):
        parser.error(f"there is no part {min(unknown)}; choose from {', '.join(PARTS)}")
    pictures = args.pictures.resolve()
    if pictures != WORK and not pictures.is_dir():
        parser.error(f"{pictures} is not a directory")
    run = Run(args.rounds, args.seconds, args.scale, args.kvd)
    for name in args.parts or PARTS:
        PARTS[name](run)
    print(f"\n{run.table.markdown()}")
    for name, picture in run.pictures.items():
        (pictures / name).write_text(picture)
        print(f"picture: {pictures / name}")


if __name__ == "__main__":
    main()
