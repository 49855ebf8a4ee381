#!/usr/bin/python3
"""Measures Flotilla beside its references on fresh clusters, and prints a table of medians."""

import argparse
import pathlib
import sys

from servers import WORK
from suite_parts import ALL_PARTS, MEASUREMENTS, PARTS
from suite_run import Run


def positive(kind):
    def parse(text):
        if not kind(text) > 0:
            raise argparse.ArgumentTypeError("must be greater than 0")
        return kind(text)

    parse.__name__ = kind.__name__
    return parse


def describe_parts():
    text = "parts, and their settings:"
    for name, part in (PARTS | MEASUREMENTS).items():
        text += f"\n  {name:10} {part.__doc__}"
        if name in MEASUREMENTS:
            text += "\n" + " " * 13 + " ".join(f"{k}={v}" for k, v in part.SETTINGS.items())
    return text


def parse_settings(assignments, parts):
    """Raises ValueError for a setting that none of the parts has, or that has the wrong type."""
    known = {name: default for part in parts if part in MEASUREMENTS
             for name, default in MEASUREMENTS[part].SETTINGS.items()}
    settings = {}
    for name, _, text in (assignment.partition("=") for assignment in assignments):
        if name not in known:
            raise ValueError(f"the chosen parts have no setting {name}")
        settings[name] = type(known[name])(text)
    return settings


def main():
    parser = argparse.ArgumentParser(
        prog="./dev bench suite", description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
        epilog=describe_parts())
    parser.add_argument("parts", nargs="*", metavar="PART", help="default: all")
    parser.add_argument("--rounds", type=positive(int), default=3, help="default: 3")
    parser.add_argument("--seconds", type=positive(float), default=3,
                        help="of one measurement; default: 3")
    parser.add_argument("--scale", type=positive(float), default=1,
                        help="a factor for the data sets, which keep at least 1,000 keys, and for "
                             "the length of `sustained`; default: 1")
    parser.add_argument("--kvd", action="append", default=[], metavar="FLAG",
                        help="a further flag of kvd, as in --kvd=--threads=4")
    parser.add_argument("--set", action="append", default=[], metavar="NAME=VALUE",
                        help="a setting of the parts that list it below")
    parser.add_argument("--pictures", type=pathlib.Path, default=WORK, metavar="DIR",
                        help="where the plots go; default: build/bench, with the data and logs")
    args = parser.parse_args()
    if unknown := set(args.parts) - set(ALL_PARTS):
        parser.error(f"there is no part {min(unknown)}; choose from {', '.join(ALL_PARTS)}")
    try:
        settings = parse_settings(args.set, args.parts or ALL_PARTS)
    except ValueError as error:
        parser.error(f"--set: {error}")
    pictures = args.pictures.resolve()
    if pictures != WORK and not pictures.is_dir():
        parser.error(f"{pictures} is not a directory")
    run = Run(args.rounds, args.seconds, args.scale, args.kvd, settings)
    for name in args.parts or ALL_PARTS:
        ALL_PARTS[name](run)
    print(f"\n{run.table.markdown()}")
    for name, picture in run.pictures.items():
        (pictures / name).write_text(picture)
        print(f"picture: {pictures / name}")
    if run.table.missed:
        sys.exit(f"error: a bound is not kept: {'; '.join(run.table.missed)}")


if __name__ == "__main__":
    main()
