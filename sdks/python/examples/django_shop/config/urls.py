from django.urls import path

from shop import views

urlpatterns = [
    path("orders", views.checkout),
    path("orders/<id>", views.status),
    path("orders/<id>/pickup", views.pickup),
    path("health", views.health),
]
