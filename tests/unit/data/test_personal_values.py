"""Which columns have names, phone numbers or addresses. All people and their details are made up."""

from __future__ import annotations

import numpy as np
import pytest

from fedbus.data.sites.personal.columns import Personal, kind_of_values, personal_kind
from fedbus.data.sites.personal.word_lists import FILE, word_lists
from fedbus.data.tables.content import Contents
from fedbus.data.tables.notation import Notation
from fedbus.data.tables.table import Table

RANDOM = np.random.default_rng(0)


def kind(header: str, cells: str | np.ndarray, rows: int = 25) -> Personal | None:
    """Judge a column in which each cell has this many rows. Semicolons separate the cells of a text."""
    column = np.array(cells.split(";"), object) if isinstance(cells, str) else cells
    return personal_kind(header, Contents(Table("made up", {header: np.tile(column, rows)}), Notation()))


UNDER_ANY_HEADER = {
    Personal.FULL_NAMES: [
        "Erika Mustermann;Max Mustermann;Otto Normalverbraucher;Lieschen Müller",
        "John Doe;Jane Doe;Richard Roe",
        "DOE, JOHN;ROE, JANE;BLOGGS, JOE",
        "DOE JOHN;ROE JANE;SMITH MARY;BROWN PETER",
        "DOE^JOHN^Q;ROE^JANE",
        "john doe;jane roe",
        "john_doe;jane.roe;JoeBloggs",
        "J. Doe;R. Roe;Müller L.",
        "Dr. Müller;Prof. Dr. med. Meier;Mrs Smith",
        "Juan Pérez;María de la Cruz García;João da Silva",
        "Jan Kowalski;Ola Nordmann;Jan Novák;Mario Rossi;Jean Dupont",
        "Иван Иванов;Петров Пётр Петрович",
        "张伟;李娜;王芳;刘洋",
        "山田 太郎;佐藤 花子",
        "Zhang Wei;Li Na;Wang Fang;Kim Min-jun;Nguyen Van An",
        "Ashok Kumar;Priya Sharma;Mohammed Ali;Fatima Hassan",
        "Chidi Okonkwo;Nguyen Van An;Oluwaseun Adeyemi",
        "OKONKWO, CHIDI;ADEYEMI, OLUWASEUN",
        "Zzyxa Qwerton;Blorp Vantik;Kwixo Drubnak;unknown",
        "Tran Thi My;Kim So Yeon;Park Ji Won",
        "self;none;GP;Jane Doe",
        "emergency;walk-in;other;Jane Doe (daughter);son: John Doe",
        "no remarks;was seen by Dr. Müller at home;asked for Jane Doe to be called",
    ],
    Personal.NAME_PARTS: [
        "Anna;Ben;Clara;David;Emma;Felix;Greta;Hans",
        "Wilson;Turner;Parkinson;Hodgkin;Schmidt",
        "Diane;Heather;Yasmin;Susan;Linda",
        "john;mary;peter;susan;michael;linda",
        "Müller;Schmidt;Schneider;Fischer;Weber;Meyer",
        "SMITH;JOHNSON;WILLIAMS;BROWN;JONES;GARCIA;MILLER;DAVIS",
    ],
    Personal.PHONES: [
        "202-555-0100;202-555-0101",
        "(202) 555-0100",
        "202.555.0100 x12",
        "+1 202 555 0100",
        "+12025550100;+12025550177",
        "+49 (0)30 23125 000",
        "030/23125000;030/23125001",
        "07700900123;07700900456",
        "06 39 98 12 34;06.39.98.56.78",
        "2025550100;3125550142;4155550177;6175550199",
        "447700900123.0;447700900456.0;447700900789.0;447700900012.0",
        "1523125001;1713920042;1604069912;1760406901",
        "20 12 34 56;32 12 34 56",
        "9123 0067;8234 0078;none",
        "400 12 345",
        "555-0100;555-0142",
        "2345-6789;6123-0001",
        "letter;in person;none;call 07700 900123",
    ],
    Personal.EMAILS: ["jane@example.org", "none;by post;Jane <j.doe@mail.example.com>"],
    Personal.ADDRESSES: [
        "12 Example Street",
        "12 Example Road;14 Example Road",
        "1 N 5th Ave Apt 4, Exampletown, NY 10001",
        "Flat 2, 10 Example Lane\nLondon N1 1AA",
        "Musterstraße 12",
        "MUSTERSTR. 5A, 12345 MUSTERSTADT",
        "Am Beispiel 1, 12345 Musterstadt",
        "12 bis rue de l'Exemple",
        "Via Esempio 3",
        "Calle del Ejemplo, 7",
        "Voorbeeldstraat 1",
        "ul. Przykładowa 5/7",
        "ул. Примерная, д. 5",
        "示例路12号",
        "示例街F座",
        "12 Example Park;31 Madeup Hill;7 Fictional Green",
        "04656 Example Glen Apt. 960",
        "Rose Cottage, Example Lane, Faketown",
        "The Old Mill, Faketown, ZZ1 1ZZ",
        "Esimerkkitie 8;Mallitie 12 A 4",
        "PO Box 12",
        "123 Example St",
        "Av. Ejemplo N° 12",
    ],
}


@pytest.mark.parametrize(
    ("expected", "cells"), [(expected, cells) for expected, columns in UNDER_ANY_HEADER.items() for cells in columns]
)
def test_personal_cells_need_no_header(expected: Personal, cells: str) -> None:
    assert kind("V3", cells) == expected


@pytest.mark.parametrize(
    ("header", "cells"),
    [
        ("pt_name", "Zzyxa Qwerton;Blorp Vantik"),
        ("pt_name", "Ada Example;Placeholder, Ben"),
        ("Nachname", "Mustermann;Beispielfrau"),
        ("Patientenname", "Mustermann;Beispielfrau"),
        ("baby_first_name", "Zzyxa;Blorp"),
        ("prénom", "Rose;Pierre"),
        ("referring_doctor", "Schmidt;Brown"),
        ("tel", "5550100;5550142"),
        ("Handy", "1713920042;1713920077"),
        ("phone2", "55501 00;none"),
        ("Address", "12 Example Park"),
        ("Address", "Am Beispiel 1;Im Muster 2"),
        ("surgeon", "Whipple;Hartmann;Nissen;Lewis"),
        ("addr1", "Am Beispiel 1;Im Muster 2;Příkladná 3;Zum Test 4"),
        ("Straße", "Musterweg;Beispielallee"),
    ],
)
def test_a_header_decides_where_the_cells_leave_doubt(header: str, cells: str) -> None:
    assert kind(header, cells) is not None
    assert kind("V3", cells) is None


@pytest.mark.parametrize(
    "cells",
    [
        "Heart Failure;Parkinson Disease;Hodgkin Lymphoma;Crohn's Disease;Charles Bonnet syndrome;Down Syndrome",
        "Alzheimer;Parkinson;Huntington;Stroke;Epilepsy",
        "Parkinson;Hodgkin;Crohn's;Wilson;Graves;Addison",
        "Whipple;Hartmann;Nissen;Ivor Lewis;Roux-en-Y",
        "Yasmin;Diane;Camila;Heather;Mirena",
        "Escherichia Coli;Staphylococcus Aureus;Klebsiella Pneumoniae;Candida Albicans",
        "Metoprolol Succinate;Insulin Glargine;Losartan Potassium",
        "Astra Zeneca;Zimmer Biomet;Novo Nordisk;Boehringer Ingelheim",
        "Innere Medizin;Allgemeine Chirurgie;Klinische Onkologie",
        "1 Light Green;2 Dark Green;3 Low Point",
        "10 Minute Walk;100 Meter Run;12 Lead Rest",
        "0800-1600;1600-2400;2200-0600",
        "1234-2345;2346-3456;3457-4999",
        "2010-2014;2012-2016;2019 2020",
        "New York;Los Angeles;San Diego;Santa Clara;Ann Arbor;Virginia Beach",
        "Austin, Texas;Charlotte, NC;Atlanta, Georgia",
        "Virginia;Georgia;Washington;Montana;Nevada",
        "Jordan;Chad;India;Israel;Kenya;Sierra Leone",
        "East Asia;Western Europe;Latin America;W. Germany",
        "Never Married;Married;Widowed;Living Apart",
        "White;Black;Brown;Green;Gray",
        "Low;High;Long;Short;Young",
        "Honda Accord;Ford Focus;Toyota Corolla;Mercedes-Benz;Alfa Romeo;911 Carrera S",
        "Honda;Toyota;Ford;Suzuki;Ferrari;Porsche",
        "St. Mary Hospital;St. Luke;John Radcliffe Hospital;Mayo Clinic;Mount Sinai",
        "April;May;June;July;August",
        "June--September;October to May;Jan Mar",
        "Risk 1;Task 2;Gout 3;Output 4;Brigade 5;Arbeitsplatz 6",
        "1 Very close;2 Not close;3 Public place;500 GB hard drive",
        "German Shepherd;Mixed;America/New_York;America/Los_Angeles",
        "AV block 2;1 AV block;2 Non ST elevation;3 Head CT",
        "via " + "x" * 190 + " 1 mg",
        "Raleigh-Durham-Cary, NC",
        "daisy;rose;iris;lily;tulip",
        "Ward A;Ward B;Ward C;Ward D;Ward E",
        "E. coli;S. aureus;K. pneumoniae;C. difficile",
        "Metformin;Insulin;Aspirin;Warfarin;Allegra",
        "ledig;verheiratet;geschieden;verwitwet",
        "高血压;糖尿病;白血病;冠心病;肺炎",
        "E11.9;I10;J45.909;250.00;038.9",
        "0002-3227-30;00093-7146-56;0378-1805-01;0071-0155-23",
        "01.02.2020;03/04/2021;05-06-2019 10:30;2020-01-02;01/2020 - 06/2020;unclear;open",
        "10000-19999;20000-49999;1990-1995;100 000 - 200 000",
        "1.234.567.890;2.345.678.901;3.456.789.012;4.567.890.123",
        "5 mg via tube;3 way valve;2 lane road;4 wheel drive;1st place",
        "via oral 2;2 times a day;10 mg @ night",
    ],
)
def test_categories_pass_without_a_header(cells: str) -> None:
    assert kind("V3", cells) is None


@pytest.mark.parametrize(
    ("header", "cells"),
    [
        ("drug_name", "Metformin;Insulin;Allegra;Yasmin"),
        ("hospital_name", "Henry Ford;Mayo Clinic;Charité"),
        ("county", "Adams;Jefferson;Crawford;Henderson;Williamson"),
        ("breed", "Jack Russell;Beagle;Poodle"),
        ("pt_name", "given;withheld"),
        ("phone", "yes;no"),
        ("phone", "0;1"),
        ("contact", "cellular;telephone;unknown"),
        ("address", "U;R"),
        ("address", "1 urban;2 rural;3 small village"),
        ("address", "zone 1;zone 2;zone 3;zone 4"),
        ("AddressChange", "no change;1 year;2 to 3 years;4 to 8 years;under 6 months"),
        ("street", "Pave;Grvl"),
        ("mother", "Baker;Cook;Teacher"),
        ("cell_count", "4500000;5100000;4830000"),
        ("revenue", "2025550100;3125550142;4155550177;6175550199"),
    ],
)
def test_a_header_alone_withholds_nothing(header: str, cells: str) -> None:
    assert kind(header, cells) is None


@pytest.mark.parametrize(
    "numbers",
    [
        RANDOM.integers(1_500_000_000, 1_800_000_000, 100),
        RANDOM.integers(1_700_000_000, 1_730_000_000, 8),
        RANDOM.integers(1_500_000_000, 1_800_000_000, 100) * 1_000 + 7,
        202403150000 + np.arange(50),
        np.exp(RANDOM.uniform(12, 28, 100)).round(),
        RANDOM.integers(10**6, 10**7, 100) * 1_000,
        RANDOM.uniform(2e9, 9e9, 100).round(2),
    ],
)
def test_times_and_amounts_are_no_phone_numbers(numbers: np.ndarray) -> None:
    assert kind("V3", numbers) is None


def test_typed_numbers_are_phone_numbers_also_beside_gaps_and_codes() -> None:
    numbers = np.array([*(2025550100 + 13 * np.arange(7)), -99, np.nan])
    assert kind("V3", numbers) == kind("V3", numbers, rows=1) == Personal.PHONES


@pytest.mark.parametrize("cell", ["jane@example.org", "Jane Doe"])
def test_a_few_stray_cells_do_not_cost_a_column(cell: str) -> None:
    assert kind_of_values("sex", {"female": 90, "male": 90, cell: 4}) is None
    assert kind_of_values("sex", {"female": 90, "male": 90, cell: 5}) is not None


def test_eponyms_do_not_hide_a_person() -> None:
    assert kind("V3", "Whipple;Hartmann;Nissen;Jane Doe") is not None


def test_texts_that_mention_a_phone_number_stay_texts() -> None:
    texts = [f"see you at {hour}" for hour in range(30)] + [f"call 202-555-01{end}" for end in range(10, 20)]
    assert kind("text", ";".join(texts), rows=1) is None


def test_numbers_and_codes_need_no_lists_and_these_have_their_notice() -> None:
    word_lists.cache_clear()
    assert kind("V3", "1.5;2.5") is kind("V3", "yes;no") is kind("V3", "F;M") is kind("V3", "K35;K36") is None
    assert word_lists.cache_info().currsize == 0
    assert "Permission is hereby granted" in FILE.with_name("NOTICE").read_text()
