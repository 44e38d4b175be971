import json
from dataclasses import asdict

from django import forms
from django.db import IntegrityError, transaction
from django.http import HttpRequest, HttpResponse, JsonResponse
from django.shortcuts import get_object_or_404
from django.views.decorators.http import require_GET, require_POST

from ticketrail_client import RefusedError, UnavailableError
from ticketrail_client.django import get_client, outbox

from .models import Order

MOST_PER_ORDER = 10


class OrderForm(forms.Form):
    id = forms.RegexField(r"^[A-Za-z0-9_.:-]{1,100}\Z")
    item = forms.CharField()
    quantity = forms.IntegerField(min_value=1, max_value=1_000_000)
    card = forms.CharField()


class TooManyError(Exception):
    pass


@require_POST
def checkout(request: HttpRequest) -> HttpResponse:
    try:
        form = OrderForm(dict(json.loads(request.body)))
    except ValueError, TypeError:
        return JsonResponse({"error": "expected a JSON object"}, status=400)
    if not form.is_valid():
        return JsonResponse({"error": form.errors}, status=400)
    try:
        with transaction.atomic():
            order = Order.objects.create(**form.cleaned_data)
            outbox().saga("order").start(order.id, form.cleaned_data)
            outbox().queue("receipts").send({"order_id": order.id})
            # Late on purpose: the rollback takes the saga and the receipt with it.
            if order.quantity > MOST_PER_ORDER:
                raise TooManyError
    except IntegrityError:
        return JsonResponse({"error": "this order exists"}, status=409)
    except TooManyError:
        return JsonResponse({"error": f"at most {MOST_PER_ORDER} per order"}, status=422)
    return JsonResponse({"id": order.id}, status=201)


@require_POST
def pickup(request: HttpRequest, id: str) -> HttpResponse:
    with transaction.atomic():
        outbox().saga("order").signal(get_object_or_404(Order, id=id).id, "picked-up")
    return HttpResponse(status=202)


@require_GET
def status(request: HttpRequest, id: str) -> HttpResponse:
    get_object_or_404(Order, id=id)
    try:
        saga = get_client().saga("order").get(id)
    except UnavailableError:
        return JsonResponse({"error": "try again later"}, status=503)
    except RefusedError as error:
        if error.reason != "SAGA_NOT_FOUND":
            raise
        # Its start is still in the outbox.
        return JsonResponse({"id": id, "status": "PLACED", "failure": None})
    return JsonResponse({"id": id, "status": saga.status or "PLACED", "failure": asdict(saga.failure) if saga.failure else None})


@require_GET
def health(request: HttpRequest) -> HttpResponse:
    return HttpResponse("ok")
