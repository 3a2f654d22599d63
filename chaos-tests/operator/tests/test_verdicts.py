"""The parts of the operator that need no cluster: what excuses a harm, and how a failure is reduced."""

import subprocess
import unittest
from types import SimpleNamespace

from draws import Draws
from harms import Announcement, Harm, Kind, ViolationError, announced, consents, is_excused
from judges import Judges
from projects import Project, Service
from reduction import reduce, script
from trial import Result, Taken

SHOP = Project("shop1", 1, "compose", "private", {"db": Service("shop1", "db", "pg", store="named"), "web": Service("shop1", "web", "web")})
LOST, DOWN = Harm(Kind.LOST, "shop1/db"), Harm(Kind.DOWN, "shop1/db")


def announcement(code, kind, name, severity="warning", **keys):
    return announced([{"code": code, "severity": severity, "message": "", "objects": [{"kind": kind, "name": name}], **keys}], [SHOP])


def judges(incident, oldest_lost=0):
    truth = SimpleNamespace(violations=set(), problems=[])
    return Judges(SimpleNamespace(facts=None, incidents={incident: ""}, oldest_lost={"shop1/db": oldest_lost}, truth=truth), None)


class Excuses(unittest.TestCase):
    def test_a_warning_announces_only_its_harm_to_its_object(self):
        self.assertEqual(announcement("volumes_lost", "volume", "/shop1/data")[0].harms, {LOST})
        self.assertEqual(announcement("service_stops", "service", "/shop1/pg")[0].harms, {DOWN})
        self.assertEqual(announcement("volumes_lost", "volume", "/shop1/web-cache"), [])
        self.assertEqual(announcement("volumes_lost", "volume", "/shop1/data", "note"), [])

    def test_a_warning_alone_excuses_no_loss_no_second_writer_and_no_exposure(self):
        for code in "volumes_lost", "second_writer", "route_unprotected", "protection_bypassed":
            (warning,) = announcement(code, "service", "/shop1/pg")
            self.assertEqual(warning.excuses("shoal gone --force host2"), set())

    def test_a_consent_counts_only_if_the_command_gives_it(self):
        (warning,) = announcement("volume_replaced", "service", "/shop1/pg", consent="volume_replaced:/shop1/pg")
        self.assertEqual(warning.excuses("shoal apply a.yaml --accept volume_replaced:/shop1/pg"), {LOST})
        self.assertEqual(warning.excuses("shoal apply a.yaml --accept volume_replaced:/shop1/pg-2"), set())
        self.assertEqual(warning.excuses("shoal apply a.yaml --force"), set())

    def test_a_warning_excuses_a_stopped_database_for_a_drain_and_not_for_an_apply(self):
        (database,), (web,) = (announcement("service_stops", "service", it) for it in ("/shop1/pg", "/shop1/web"))
        self.assertEqual(database.excuses("shoal drain host2"), {DOWN})
        self.assertEqual(database.excuses("shoal apply a.yaml"), set())
        self.assertEqual(web.excuses("shoal apply a.yaml"), {Harm(Kind.DOWN, "shop1/web")})

    def test_only_a_refusal_for_consent_offers_one(self):
        self.assertEqual(consents({"refusal": {"code": "needs_consent", "accept": ["a:b"]}}), ["a:b"])
        for document in {}, {"refusal": "shoal: no"}, {"refusal": {"code": "invalid"}}:
            self.assertEqual(consents(document), [])

    def test_a_stop_excuses_no_loss_and_no_other_service(self):
        self.assertTrue(is_excused(Harm(Kind.NEIGHBOUR, "shop1/db", "shop1/web"), {DOWN}))
        self.assertFalse(is_excused(LOST, {DOWN}))
        self.assertFalse(is_excused(Harm(Kind.ROUTE, "shop1/web"), {DOWN}))

    def test_a_site_cuts_only_the_connections_that_cross_its_border(self):
        services = SHOP.services | {"auth": Service("shop1", "auth", "auth", site="home")}
        objects = [{"kind": "service", "name": it.id} for it in services.values()]
        finding = {"code": "cut_off_by_site", "severity": "warning", "message": "", "objects": objects}
        (warning,) = announced([finding], [Project("shop1", 1, "compose", "private", services)])
        self.assertIn(Harm(Kind.NEIGHBOUR, "shop1/auth", "shop1/web"), warning.harms)
        self.assertNotIn(Harm(Kind.NEIGHBOUR, "shop1/db", "shop1/web"), warning.harms)

    def test_a_broken_connection_excuses_a_failed_command_only_for_a_one_shot(self):
        for client, blocks in ("shop1/web", False), ("shop1/migrate", True):
            self.assertEqual(Announcement("", frozenset({Harm(Kind.NEIGHBOUR, "shop1/db", client)})).blocks_deployment, blocks)

    def test_a_warning_without_its_harm_is_refuted(self):
        (warning,) = announcement("volumes_lost", "volume", "/shop1/data")
        self.assertTrue(warning.is_refuted({LOST}, set()))
        self.assertFalse(warning.is_refuted({LOST}, {LOST}))

    def test_a_fault_excuses_no_incident(self):
        for harm in LOST, Harm(Kind.WRITERS, "shop1/db"), Harm(Kind.SERVERS, "shop1/db"), Harm(Kind.EXPOSED, "shop1/web"):
            own = judges(harm)
            own.has_fault = own.had_fault = True
            self.assertRaises(ViolationError, own.safety)

    def test_a_snapshot_excuses_only_later_writes(self):
        later, earlier = judges(LOST, 101), judges(LOST, 99)
        later.durable = earlier.durable = {"shop1/db": 100}
        earlier.excused.add(LOST)
        later.safety()
        self.assertRaises(ViolationError, earlier.safety)


class Reduction(unittest.TestCase):
    def test_a_choice_survives_the_removal_of_other_candidates(self):
        for seed in range(50):
            draws = Draws(str(seed))
            chosen = draws.pick("project", "abcdef")
            self.assertEqual(draws.pick("project", {chosen, "a"}), chosen)

    def test_only_the_steps_that_cause_the_same_violation_remain(self):
        def replay(steps):
            numbers = {it.number for it in steps}
            return Result(1, steps, rule="loss" if {2, 7, 11} <= numbers else "other" if 3 not in numbers else "")

        reduced = reduce(replay([Taken(it, "edit") for it in range(1, 12)]), replay, 60)
        self.assertEqual([it.number for it in reduced.steps], [2, 7, 11])

    def test_the_script_passes_the_seed_and_the_steps_and_runs_no_transcript(self):
        result = Result(7, [Taken(1, "create", 0, ["exit 1\nexit 2"]), Taken(9, "stop")], evidence="lost\nexit 3")
        output = subprocess.check_output(["sh", "-c", script(result, ["echo"])], text=True)
        self.assertEqual(output, "--seed 7 --reduce 0 1:create 9:stop\n")
